//! Macros that make the compiler check an item's type.

/// Stands for a value in code that is compiled but never run.
pub fn any<T>() -> T {
    unreachable!()
}

/// Imports the names of a public module.
macro_rules! names {
    ($first:ident $(::$rest:ident)* { $($name:ident),* $(,)? }) => {
        #[allow(unused_imports)]
        use ::$first $(::$rest)*::{$($name),*};
    };
}

/// Constants and non-generic functions, either free or of a type.
macro_rules! values {
    ({ $($name:ident: $type:ty),* $(,)? }) => {
        $( let _: $type = $name; )*
    };
    ($of:ident { $($name:ident: $type:ty),* $(,)? }) => {$(
        let _: $type = $of::$name;
    )*};
}

/// Generic and async methods, and the members of traits. Each is used by a function of the same
/// name that has the released signature.
macro_rules! calls {
    ($of:ident { $($item:item)* }) => {$({
        $item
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

/// Traits that a type implements, including auto traits.
macro_rules! bounds {
    ($of:ty: $($bound:path),+) => {{
        fn is<T: $($bound +)+>() {}
        is::<$of>();
    }};
}

/// The traits that a non-generic type derives or implements.
macro_rules! implements {
    ($of:ident: $($bound:path),+) => {
        bounds!($of: $($bound),+);
    };
}

/// Other implementations that involve `$owner`, as `[parameters] Type: Trait;`.
macro_rules! generic_impls {
    ($owner:ident { $([$($parameters:tt)*] $of:ty: $bound:path;)+ }) => {$({
        fn check<$($parameters)*>(value: $of) -> impl $bound {
            value
        }
    })+};
}
