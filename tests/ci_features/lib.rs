//! This package has no code. Its manifest adds features to the shared build of `.ci/run`.
