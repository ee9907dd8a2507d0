//! The macros that the program is written with. Each uses items as a program may: with these types,
//! in a literal, or in a match without a wildcard.

/// Functions: free ones, and those of a type or trait.
macro_rules! functions {
    ({ $($name:ident($($arg:ty),*) $(-> $result:ty)?;)* }) => {$(
        let _: fn($($arg),*) $(-> $result)? = $name;
    )*};
    ($of:ident { $($name:ident($($arg:ty),*) $(-> $result:ty)?;)* }) => {$(
        let _: fn($($arg),*) $(-> $result)? = $of::$name;
    )*};
}

/// Functions whose results have no name: called in a closure.
macro_rules! calls {
    ($of:ident { $($name:ident: $call:expr;)* }) => {$(
        let _ = $call;
    )*};
}

/// Constants: free ones, and those of a type.
macro_rules! constants {
    ($($name:ident: $type:ty),*) => {$(
        let _: $type = $name;
    )*};
    ($of:ident { $($name:ident: $type:ty),* }) => {$(
        let _: $type = $of::$name;
    )*};
}

/// Fields of a struct, which are read.
macro_rules! fields {
    ($of:ident { $($name:ident: $type:ty),* }) => {
        let _ = |value: &$of| {$( let _: &$type = &value.$name; )*};
    };
}

/// A struct that programs build from its fields.
macro_rules! literal {
    ($of:ident { $($name:ident: $type:ty),* }) => {
        let _ = |$($name: $type),*| $of { $($name),* };
        fields!($of { $($name: $type),* });
    };
}

/// Variants of an enum that may get more of them.
macro_rules! variants {
    ($of:ident { $($name:ident $({ $($field:ident: $type:ty),* })? $(($($value:ty),+))?),* }) => {$(
        variant!($of, $name $({ $($field: $type),* })? $(($($value),+))?);
    )*};
}

/// One of them.
macro_rules! variant {
    ($of:ident, $name:ident) => { let _: fn() -> $of = || $of::$name; };
    ($of:ident, $name:ident($($value:ty),+)) => { let _: fn($($value),+) -> $of = $of::$name; };
    ($of:ident, $name:ident { $($field:ident: $type:ty),* }) => {
        let _: fn($($type),*) -> $of = |$($field),*| $of::$name { $($field),* };
    };
}

/// All variants of an enum that never gets another one.
macro_rules! all_variants {
    ($of:ident { $($name:ident $({ $($field:ident: $type:ty),* })? $(($($value:ty),+))?),* }) => {
        let _ = |value: $of| match value { $( $of::$name { .. } => {} )* };
        variants!($of { $($name $({ $($field: $type),* })? $(($($value),+))?),* });
    };
}

/// Traits that a type implements.
macro_rules! implements {
    ($($of:ty: $($bound:path),+);+) => {$({
        fn is<T: $($bound +)+>() {}
        is::<$of>();
    })+};
}

/// Names in a public module.
macro_rules! exports {
    ($($module:ident)::+ { $($name:ident),* }) => {{
        #[allow(unused_imports)]
        use $($module)::+::{$($name),*};
    }};
}
