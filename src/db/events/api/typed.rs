//! Gives each command and each query the type of its answer.
//!
//! A partition matches on one enum. A caller builds the struct of the same name as a variant, and so gets the
//! content of one variant of the reply. These macros declare both from one list.

/// A command or a query that is one variant of the enum `M`.
pub trait Request<M>: Into<M> {
    /// The enum of all replies.
    type Reply;
    /// The content of the reply to this request.
    type Answer;

    /// Takes the content out of a reply.
    ///
    /// # Errors
    /// The reply, if it is another variant.
    fn answer(reply: Self::Reply) -> Result<Self::Answer, Self::Reply>;
}

/// Stands for one variant of the enum of replies `R`.
pub trait Variant<R> {
    /// Its fields as a struct, its only value, or `()`.
    type Content;

    /// Takes the content out of a reply.
    ///
    /// # Errors
    /// The reply, if it is another variant.
    fn content(reply: R) -> Result<Self::Content, R>;
}

/// Declares an enum of requests, and a module with a struct for each variant. The name after a variant's arrow is
/// that of its reply, or `Whole` if it has several.
macro_rules! requests {
    (
        $(#[$meta:meta])*
        pub enum $name:ident in $module:ident -> $reply:ident in $replies:ident {
            $($(#[$doc:meta])* $variant:ident $({ $($fields:tt)* })? $(($value:ty))? -> $answer:ident,)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, Eq, PartialEq)]
        #[allow(missing_docs, reason = "the name and the type say all about some fields")]
        pub enum $name {
            $($(#[$doc])* $variant $({ $($fields)* })? $(($value))?,)*
        }

        #[doc = concat!("The variants of [`", stringify!($name), "`] as types, each with the type of its answer.")]
        #[allow(missing_docs, reason = "the variants have the documentation")]
        pub mod $module {
            use super::*;
            $(requests!(@struct $name $variant $({ $($fields)* })? $(($value))?);)*
        }

        $(requests!(@answer $name, $module::$variant, $reply, $replies::$answer);)*
        requests!(@answer $name, $name, $reply, $replies::Whole);
    };
    (@struct $name:ident $variant:ident { $($(#[$doc:meta])* $field:ident: $type:ty),* $(,)? }) => {
        #[derive(Clone)]
        pub struct $variant { $($(#[$doc])* pub $field: $type,)* }

        impl From<$variant> for $name {
            fn from($variant { $($field),* }: $variant) -> Self {
                Self::$variant { $($field),* }
            }
        }
    };
    (@struct $name:ident $variant:ident ($value:ty)) => {
        #[derive(Clone)]
        pub struct $variant(pub $value);

        impl From<$variant> for $name {
            fn from($variant(value): $variant) -> Self {
                Self::$variant(value)
            }
        }
    };
    (@struct $name:ident $variant:ident) => {
        #[derive(Clone)]
        pub struct $variant;

        impl From<$variant> for $name {
            fn from(_: $variant) -> Self {
                Self::$variant
            }
        }
    };
    (@answer $name:ident, $request:ty, $reply:ident, $variant:ty) => {
        impl $crate::events::Request<$name> for $request {
            type Reply = $reply;
            type Answer = <$variant as $crate::events::Variant<$reply>>::Content;

            fn answer(reply: $reply) -> Result<Self::Answer, $reply> {
                <$variant as $crate::events::Variant<$reply>>::content(reply)
            }
        }
    };
}

/// Declares an enum of replies, and a module with a [`Variant`] for each of its variants.
macro_rules! replies {
    (
        $(#[$meta:meta])*
        pub enum $name:ident in $module:ident {
            $($(#[$doc:meta])* $variant:ident $({ $($fields:tt)* })? $(($value:ty))?,)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, Eq, PartialEq)]
        #[allow(missing_docs, reason = "the name and the type say all about some fields")]
        pub enum $name {
            $($(#[$doc])* $variant $({ $($fields)* })? $(($value))?,)*
        }

        #[doc = concat!("The variants of [`", stringify!($name), "`] as types.")]
        #[allow(missing_docs, reason = "the variants have the documentation")]
        pub mod $module {
            use super::*;
            /// Stands for any variant.
            pub struct Whole;
            $(replies!(@struct $variant $({ $($fields)* })?);)*
        }

        replies!(@content $name, $module::Whole, $name, reply => reply);
        $(replies!(@variant $name $module $variant $({ $($fields)* })? $(($value))?);)*
    };
    (@struct $variant:ident { $($(#[$doc:meta])* $field:ident: $type:ty),* $(,)? }) => {
        #[derive(Clone, Debug)]
        pub struct $variant { $($(#[$doc])* pub $field: $type,)* }
    };
    (@struct $variant:ident) => {
        pub struct $variant;
    };
    (@variant $name:ident $module:ident $variant:ident { $($(#[$doc:meta])* $field:ident: $type:ty),* $(,)? }) => {
        replies!(@content $name, $module::$variant, Self, $name::$variant { $($field),* } => Self { $($field),* });
    };
    (@variant $name:ident $module:ident $variant:ident ($value:ty)) => {
        replies!(@content $name, $module::$variant, $value, $name::$variant(value) => value);
    };
    (@variant $name:ident $module:ident $variant:ident) => {
        replies!(@content $name, $module::$variant, (), $name::$variant => ());
    };
    (@content $name:ident, $variant:ty, $content:ty, $pattern:pat => $value:expr) => {
        impl $crate::events::Variant<$name> for $variant {
            type Content = $content;

            #[allow(irrefutable_let_patterns, reason = "`Whole` takes every reply")]
            fn content(reply: $name) -> Result<Self::Content, $name> {
                if let $pattern = reply { Ok($value) } else { Err(reply) }
            }
        }
    };
}

pub(super) use {replies, requests};
