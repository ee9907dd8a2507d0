//! This package has no code. Its manifest gives the everyday commands one set of features.
