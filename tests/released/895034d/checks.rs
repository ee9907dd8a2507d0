//! Macros that make the compiler check an item's type, and record that the item was checked.
//!
//! [`names!`] comes first in each function: it imports the items and defines `MODULE` for the
//! other macros.

use std::cell::RefCell;
use std::collections::BTreeMap;

thread_local! {
    /// The number of checks for each key. A type can implement `From` more than once.
    static CHECKED: RefCell<BTreeMap<String, usize>> = const { RefCell::new(BTreeMap::new()) };
}

/// Stands for a value in code that is compiled but never run.
pub fn any<T>() -> T {
    unreachable!()
}

pub fn record(path: &[&str]) {
    CHECKED.with_borrow_mut(|checked| *checked.entry(path.join("::")).or_default() += 1);
}

pub fn record_impl(module: &str, owner: &str, of_trait: &str) {
    record(&[module, owner, &impl_key(of_trait)]);
}

pub fn checked() -> BTreeMap<String, usize> {
    CHECKED.with_borrow(Clone::clone)
}

/// The last segment of the key of a trait implementation: `impl From` for `std::convert::From<T>`.
pub fn impl_key(of_trait: &str) -> String {
    let path = of_trait.split('<').next().unwrap();
    format!("impl {}", path.rsplit("::").next().unwrap().trim())
}

/// Imports the names of a public module.
macro_rules! names {
    ($first:ident $(::$rest:ident)* { $($name:ident),* $(,)? }) => {
        #[allow(unused_imports)]
        use ::$first $(::$rest)*::{$($name),*};
        const MODULE: &str = concat!(stringify!($first) $(, "::", stringify!($rest))*);
        $( $crate::checks::record(&[MODULE, stringify!($name)]); )*
    };
}

/// Constants and non-generic functions, either free or of a type.
macro_rules! values {
    ({ $($name:ident: $type:ty),* $(,)? }) => {
        $( let _: $type = $name; )*
    };
    ($of:ident { $($name:ident: $type:ty),* $(,)? }) => {$(
        let _: $type = $of::$name;
        $crate::checks::record(&[MODULE, stringify!($of), stringify!($name)]);
    )*};
}

/// Generic and async methods, and the members of traits. Each is used by a function of the same
/// name that has the released signature.
macro_rules! calls {
    ($of:ident { $($item:item)* }) => {$({
        $item
        let name = stringify!($item).split(['<', '(']).next().unwrap().split_whitespace().last().unwrap();
        $crate::checks::record(&[MODULE, stringify!($of), name]);
    })*};
}

/// Other checks, such as a call of a generic free function, or that a future is `Send`.
macro_rules! compiles {
    ($($item:item)*) => {{ $($item)* }};
}

/// The public fields of a struct.
macro_rules! fields {
    ($of:ident { $($fields:tt)* }) => { fields!($of as $of { $($fields)* }) };
    ($of:ident as $full:ty { $($name:tt: $type:ty),* $(,)? }) => {$(
        let _: fn($full) -> $type = |value| value.$name;
        $crate::checks::record(&[MODULE, stringify!($of), stringify!($name)]);
    )*};
}

/// A struct that applications can construct, so it cannot gain a field.
macro_rules! literal {
    ($of:ident { $($name:tt: $type:ty),* $(,)? }) => {
        let _ = || $of { $($name: $crate::checks::any::<$type>()),* };
        fields!($of { $($name: $type),* });
    };
}

/// The variants of an enum, with all their fields.
macro_rules! variants {
    ($of:ident { $($variants:tt)* }) => { variants!($of as $of { $($variants)* }) };
    ($of:ident as $full:ty { $($name:ident { $($field:tt: $type:ty),* }),* $(,)? }) => {$(
        let _: fn() -> $full = || $of::$name { $($field: $crate::checks::any::<$type>()),* };
        $crate::checks::record(&[MODULE, stringify!($of), stringify!($name)]);
        $( $crate::checks::record(&[MODULE, stringify!($of), stringify!($name), stringify!($field)]); )*
    )*};
}

/// An enum that applications can match without a wildcard, so it cannot gain a variant.
macro_rules! all_variants {
    ($of:ident { $($variants:tt)* }) => { all_variants!($of as $of { $($variants)* }) };
    ($of:ident as $full:ty { $($name:ident $fields:tt),* $(,)? }) => {
        let _: fn($full) = |value| match value { $( $of::$name { .. } => {} )* };
        variants!($of as $full { $($name $fields),* });
    };
}

/// Traits that a type implements, including those that the lists cannot show.
macro_rules! bounds {
    ($of:ty: $($bound:path),+) => {{
        fn is<T: $($bound +)+>() {}
        is::<$of>();
    }};
}

/// The listed traits of a non-generic type.
macro_rules! implements {
    ($of:ident: $($bound:path),+) => {
        bounds!($of: $($bound),+);
        $( $crate::checks::record_impl(MODULE, stringify!($of), stringify!($bound)); )+
    };
}

/// Other implementations that are listed under `$owner`, as `[parameters] Type: Trait;`.
macro_rules! generic_impls {
    ($owner:ident { $([$($parameters:tt)*] $of:ty: $bound:path;)+ }) => {$({
        fn check<$($parameters)*>(value: $of) -> impl $bound {
            value
        }
        $crate::checks::record_impl(MODULE, stringify!($owner), stringify!($bound));
    })+};
}
