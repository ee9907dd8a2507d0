//! A program written for the release 44f94140, which must compile and work with every later
//! version.
//!
//! It uses the API that is new since 0cbfb3aa. Do not edit it to make it pass: a failure here means
//! that applications break too.
#![allow(deprecated)] // Deprecated names are promised too.

#[allow(unused_macros)]
#[macro_use]
#[path = "../895034d/checks.rs"]
mod checks;

mod api;
mod works;
