//! [`Consent`]: whether a repair or an undo may discard data.

/// The steps that the operator allows a repair or an undo to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Consent {
    /// Only the steps that lose nothing.
    Lossless,
    /// All steps.
    Loss,
}
