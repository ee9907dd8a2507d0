//! This package only selects features of dependencies; its manifest says why.
