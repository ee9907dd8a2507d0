//! `Field`: the number of a field in a group's state.

/// A field of a group's state.
///
/// There are twelve fields in three sets of four. Two concurrently built batches conflict if both
/// write to the same set. Fields 0 to 3 share their set with the entries (append, truncate), fields
/// 4 to 7 with the purge position, and fields 8 to 11 form a set of their own. Threads that work on
/// different sets never conflict.
///
/// A [stream](crate::streams) keeps its name in field 11. Other groups may use that field, except
/// for the terms whose big-endian bytes begin with `SW-tag-` or spell `SWescape`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Field(u8);

const FIELDS: u8 = 12;

impl Field {
    /// All fields. 0 to 3 conflict with appends, 4 to 7 with purges, and 8 to 11 only with each
    /// other.
    pub const ALL: [Field; FIELDS as usize] = [
        Field(0),
        Field(1),
        Field(2),
        Field(3),
        Field(4),
        Field(5),
        Field(6),
        Field(7),
        Field(8),
        Field(9),
        Field(10),
        Field(11),
    ];

    /// The field with this number, if it is below 12.
    #[must_use]
    pub const fn new(number: u8) -> Option<Field> {
        if number < FIELDS { Some(Field(number)) } else { None }
    }

    /// The number.
    #[must_use]
    pub const fn number(self) -> u8 {
        self.0
    }
}

/// Some fields of a group's state.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::groups) struct FieldSet(u16);

impl FieldSet {
    #[inline]
    pub(in crate::groups) fn insert(&mut self, field: Field) {
        self.0 |= 1 << field.0;
    }

    pub(in crate::groups) fn contains(self, field: Field) -> bool {
        self.0 & (1 << field.0) != 0
    }
}
