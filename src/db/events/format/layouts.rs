//! Writes and reads enums by tables, so that the order of their variants does not define any bytes.

use chronon_core::codec::wire::error::DecodeError;

/// Defines two functions for some variants of an enum. Each row has a variant's index, and its fields in the order
/// of their bytes. Fields after a `;` have no bytes there, and get their default.
///
/// `put` writes the fields, after the given prefix and the index. It returns `None` for a variant without a row.
/// `take` reads the fields that follow an index.
///
/// With `after NAME`, every variant has that field between the prefix and its index, and `take` is given its value.
macro_rules! layouts {
    ($put:ident, $take:ident for $name:ident { $($rows:tt)* }) => {
        layouts!(@rows $put, $take, $name, [], [], { $($rows)* });
    };
    ($put:ident, $take:ident for $name:ident after $first:ident: $type:ty { $($rows:tt)* }) => {
        layouts!(@rows $put, $take, $name, [$first], [$first: $type], { $($rows)* });
    };
    (
        @rows $put:ident, $take:ident, $name:ident, $first:tt, [$($parameter:tt)*],
        { $($index:literal => $variant:ident $fields:tt,)* }
    ) => {
        fn $put<E: Encoder>(
            value: &$name,
            prefix: impl Encode,
            encoder: &mut E,
        ) -> Option<Result<(), EncodeError>> {
            $(layouts!(@put value, prefix, encoder, $name::$variant, $index, $first, $fields);)*
            None
        }

        fn $take<D: Decoder>(index: u32, decoder: &mut D, $($parameter)*) -> Result<$name, DecodeError> {
            Ok(match index {
                $($index => layouts!(@take decoder, $name::$variant, $first, $fields),)*
                _ => return Err(unknown_variant(stringify!($name), index)),
            })
        }
    };
    (
        @put $value:ident, $prefix:ident, $encoder:ident, $name:ident::$variant:ident, $index:literal,
        [$($first:ident)?], { $($field:ident),* $(; $($rest:ident),*)? }
    ) => {
        if let $name::$variant { $($first,)? $($field,)* .. } = $value {
            let index: u32 = $index;
            return Some(($prefix, $($first,)? index, $($field,)*).encode($encoder));
        }
    };
    (@put $value:ident, $prefix:ident, $encoder:ident, $name:ident::$variant:ident, $index:literal, [], (_)) => {
        if let $name::$variant(content) = $value {
            let index: u32 = $index;
            return Some(($prefix, index, content).encode($encoder));
        }
    };
    (
        @take $decoder:ident, $name:ident::$variant:ident, [$($first:ident)?],
        { $($field:ident),* $(; $($rest:ident),*)? }
    ) => {
        $name::$variant { $($first,)? $($field: Decode::decode($decoder)?,)* $($($rest: Default::default(),)*)? }
    };
    (@take $decoder:ident, $name:ident::$variant:ident, [], (_)) => {
        $name::$variant(Decode::decode($decoder)?)
    };
}

pub(super) use layouts;

pub(super) fn unknown_variant(name: &str, index: u32) -> DecodeError {
    DecodeError::OtherString(alloc::format!("{name} has no variant {index} in this family"))
}
