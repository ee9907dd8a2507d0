//! Uses every new item of the release as an application could, with one file for each package.

// The signatures mirror those of the libraries, and the functions only have to compile.
#![allow(dead_code, clippy::type_complexity)]

mod library;
mod replica;
