//! Turns the table of calls into `Request` and `Response`, with one variant for each call.

macro_rules! calls {
    (|$value:ident| $($call:ident -> $reply:ty: $class:ident, $span:ident, $budget:expr, $content:ident, $needs:expr;)*) => {
        /// Any call.
        #[derive(Clone, Debug)]
        pub enum Request {
            $($call($call),)*
        }

        /// The reply to the call of the same name.
        #[derive(Clone, Debug)]
        pub enum Response {
            $($call($reply),)*
        }

        /// The tag of a call in a recording. Inside a macro, the derives fail on variants with fields.
        #[derive(Encode, Decode)]
        #[bincode(crate = "chronon_core::codec::wire")]
        enum Tag {
            $($call,)*
        }

        impl wire::Encode for Request {
            fn encode<E: wire::Encoder>(&self, encoder: &mut E) -> Result<(), wire::error::EncodeError> {
                match self {
                    $(Self::$call(call) => wire::Encode::encode(&(Tag::$call, call), encoder),)*
                }
            }
        }

        impl<C> wire::Decode<C> for Request {
            fn decode<D: wire::Decoder<Context = C>>(decoder: &mut D) -> Result<Self, wire::error::DecodeError> {
                match wire::Decode::decode(decoder)? {
                    $(Tag::$call => wire::Decode::decode(decoder).map(Self::$call),)*
                }
            }
        }

        impl wire::Encode for Response {
            fn encode<E: wire::Encoder>(&self, encoder: &mut E) -> Result<(), wire::error::EncodeError> {
                match self {
                    $(Self::$call(reply) => wire::Encode::encode(&(Tag::$call, reply), encoder),)*
                }
            }
        }

        impl Request {
            /// The names of all calls, in the order of the table.
            pub const NAMES: &[&str] = &[$(stringify!($call),)*];

            /// Returns the name of the call's type.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$call(_) => stringify!($call),)*
                }
            }

            /// Returns the class that determines whether a draining node accepts the call.
            pub fn class(&self) -> CallClass {
                match self {
                    $(Self::$call(_) => CallClass::$class,)*
                }
            }

            /// Refuses private meta, whichever front end or program has made the call.
            pub(crate) fn check_meta(&self) -> Result<(), InvalidEvent> {
                match self {
                    $(Self::$call(call) => content::$content::check(call),)*
                }
            }

            pub(crate) fn span(&self) -> Span {
                match self {
                    $(Self::$call(_) => Span::$span,)*
                }
            }

            #[allow(unused_variables, reason = "most rows are constant")]
            pub(crate) fn budget(&self) -> Budget {
                match self {
                    $(Self::$call($value) => $budget,)*
                }
            }

            /// Passes each need of the call to `visit`. A call without needs is open to everybody.
            #[allow(unused_variables, reason = "many rows are constant")]
            pub(crate) fn visit_needs<'a>(&'a self, visit: &mut dyn FnMut(Need<'a>)) {
                match self {
                    $(Self::$call($value) => $needs.into_iter().for_each(visit),)*
                }
            }
        }

        impl Response {
            /// Applies `hide` to each event of the reply.
            pub(crate) fn redact(&mut self, hide: content::Hide) {
                match self {
                    $(Self::$call(reply) => content::$content::redact(reply, hide),)*
                }
            }
        }

        $(
            impl From<$call> for Request {
                fn from(call: $call) -> Self {
                    Self::$call(call)
                }
            }

            impl Call for $call {
                type Reply = $reply;

                fn reply(response: Response) -> Option<$reply> {
                    if let Response::$call(reply) = response { Some(reply) } else { None }
                }
            }
        )*
    };
}

pub(super) use calls;
