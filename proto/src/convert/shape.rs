//! The traits and macros that convert domain types to and from protobuf messages, fields and `oneof`s. The macros
//! generate both directions from one list of names, so that they cannot diverge, and also random values for property
//! tests. The other files in this folder apply them to each type.

use std::fmt::Debug;

#[cfg(test)]
use proptest::{
    collection::vec,
    option,
    prelude::{BoxedStrategy, Strategy, any},
};

use crate::name::InvalidText;

/// Why a message cannot be converted. `DecodeError` adds which one it is.
#[derive(Debug)]
pub(crate) struct ConversionError(pub(super) String);

impl ConversionError {
    pub(super) fn new(why: &str) -> Self {
        Self(why.to_owned())
    }

    pub(super) fn missing(what: &str) -> Self {
        Self(format!("`{what}` is missing"))
    }
}

impl From<InvalidText> for ConversionError {
    fn from(invalid: InvalidText) -> Self {
        Self(invalid.to_string())
    }
}

/// A domain type that has a message of its own.
pub(crate) trait Wire: Sized + PartialEq + Debug + 'static {
    type Message: prost::Message + Default;
    /// What error messages call it.
    const WHAT: &'static str;

    fn to_wire(&self) -> Self::Message;

    fn from_wire(message: Self::Message) -> Result<Self, ConversionError>;

    /// The value that an absent field stands for; none if the field is required. A value equal to
    /// this is not written, which saves its bytes in most rows.
    fn absent() -> Option<Self> {
        None
    }

    /// Any value that the type can have.
    #[cfg(test)]
    fn values() -> BoxedStrategy<Self>;
}

/// A domain type that is a field of a message. `Wire` is the type that the generated code has for
/// it.
pub(crate) trait Field: Sized {
    type Wire;

    fn to_field(&self) -> Self::Wire;

    fn from_field(field: Self::Wire, name: &'static str) -> Result<Self, ConversionError>;

    /// Any value that the type can have, also those that no cluster reaches. Lists and texts are
    /// short.
    #[cfg(test)]
    fn values() -> BoxedStrategy<Self>;
}

/// A domain enum whose variants carry data: a `oneof`.
pub(crate) trait Choice: Sized {
    type Oneof;
    const WHAT: &'static str;

    fn to_oneof(&self) -> Self::Oneof;

    fn from_oneof(oneof: Self::Oneof) -> Result<Self, ConversionError>;

    /// Fails if the `oneof` is absent: a newer release may have written a variant that this one
    /// does not know.
    fn from_present(oneof: Option<Self::Oneof>) -> Result<Self, ConversionError> {
        match oneof {
            Some(oneof) => Self::from_oneof(oneof),
            None => Err(ConversionError(format!("the {} is of no known kind", Self::WHAT))),
        }
    }

    /// Values of every variant.
    #[cfg(test)]
    fn values() -> BoxedStrategy<Self>;
}

impl<T: Wire> Field for T {
    type Wire = Option<T::Message>;

    fn to_field(&self) -> Self::Wire {
        let absent = T::absent().is_some_and(|absent| absent == *self);
        (!absent).then(|| self.to_wire())
    }

    fn from_field(field: Self::Wire, name: &'static str) -> Result<Self, ConversionError> {
        match field {
            Some(message) => T::from_wire(message),
            None => T::absent().ok_or_else(|| ConversionError::missing(name)),
        }
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        let written = (any::<bool>(), <T as Wire>::values());
        written
            .prop_map(|(written, value)| T::absent().filter(|_| !written).unwrap_or(value))
            .boxed()
    }
}

impl<T: Wire> Field for Option<T> {
    type Wire = Option<T::Message>;

    fn to_field(&self) -> Self::Wire {
        self.as_ref().map(Wire::to_wire)
    }

    fn from_field(field: Self::Wire, _name: &'static str) -> Result<Self, ConversionError> {
        field.map(T::from_wire).transpose()
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        option::of(<T as Field>::values()).boxed()
    }
}

impl<T: Wire> Field for Vec<T> {
    type Wire = Vec<T::Message>;

    fn to_field(&self) -> Self::Wire {
        self.iter().map(Wire::to_wire).collect()
    }

    fn from_field(field: Self::Wire, _name: &'static str) -> Result<Self, ConversionError> {
        field.into_iter().map(T::from_wire).collect()
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        vec(<T as Field>::values(), 0..5).boxed()
    }
}

/// Nested pairs, as a value or as a pattern: proptest combines no more than 12 in one tuple.
#[cfg(test)]
macro_rules! pairs {
    ($last:ident) => { $last };
    ($first:ident, $($rest:ident),+) => { ($first, pairs!($($rest),+)) };
}

/// Values of a type with fields, made of the values of its fields. Each is named twice: as the type
/// calls it, and by a name for a variable.
#[cfg(test)]
macro_rules! composed {
    ($made:path { $($inner:tt: $variable:ident),* $(,)? }) => {{
        $(let $variable = Field::values();)*
        let made = proptest::strategy::Strategy::prop_map(
            pairs!($($variable),*),
            // Without these braces, this is not parsed as a struct.
            |pairs!($($variable),*)| { $made { $($inner: $variable),* } },
        );
        proptest::strategy::Strategy::boxed(made)
    }};
}

/// Converts a struct and its message, which has the same name unless another one is given. So have
/// the fields, except those in `renamed`, where the domain's name comes first.
macro_rules! record {
    ($domain:ident, $($rest:tt)*) => {
        record!($domain => wire::$domain, $($rest)*);
    };
    (
        $domain:ty => $message:path, $what:literal,
        { $($field:ident),* $(,)? }
        $(, renamed { $($inner:tt: $outer:ident),* $(,)? })?
        $(, absent $absent:expr)?
    ) => {
        impl Wire for $domain {
            type Message = $message;
            const WHAT: &'static str = $what;

            fn to_wire(&self) -> $message {
                $message {
                    $($field: Field::to_field(&self.$field),)*
                    $($($outer: Field::to_field(&self.$inner),)*)?
                }
            }

            fn from_wire(message: $message) -> Result<Self, ConversionError> {
                Ok(Self {
                    $($field: Field::from_field(message.$field, stringify!($field))?,)*
                    $($($inner: Field::from_field(message.$outer, stringify!($outer))?,)*)?
                })
            }

            $(fn absent() -> Option<Self> {
                $absent
            })?

            #[cfg(test)]
            fn values() -> proptest::strategy::BoxedStrategy<Self> {
                composed!(Self { $($field: $field,)* $($($inner: $outer,)*)? })
            }
        }
    };
}

/// Converts tuples and their messages.
macro_rules! tuple {
    ($(($($kind:ty: $field:ident),*) => $message:path, $what:literal;)*) => { $(
        impl Wire for ($($kind),*) {
            type Message = $message;
            const WHAT: &'static str = $what;

            fn to_wire(&self) -> $message {
                let ($($field),*) = self;
                $message { $($field: Field::to_field($field)),* }
            }

            fn from_wire(message: $message) -> Result<Self, ConversionError> {
                Ok(($(Field::from_field(message.$field, stringify!($field))?),*))
            }

            #[cfg(test)]
            fn values() -> proptest::strategy::BoxedStrategy<Self> {
                let fields = ($(<$kind as Field>::values()),*);
                proptest::strategy::Strategy::boxed(fields)
            }
        }
    )* };
}

/// Converts an enum and its `oneof`. Variants in `units` have an empty message. Those in `messages`
/// hold a type with a message of its own. Those in `values` hold anything else, as the named field
/// of the named message. Those in `records` are struct variants, with a message of the same name in
/// `$module`. Those in `renamed` are too, but their message or its fields have other names. Variants of
/// the `oneof` in `envelopes` hold another one, and are opened before. `twins` are converted by hand.
macro_rules! choice {
    (
        $domain:ident => $oneof:ident in $module:ident, $what:literal,
        $(units [$($unit:ident),* $(,)?],)?
        $(messages [$($message:ident),* $(,)?],)?
        $(values { $($value:ident in $named:ident { $held:ident }),* $(,)? },)?
        $(records { $($record:ident { $($field:ident),* }),* $(,)? },)?
        $(renamed {
            $($other:ident in $called:ident { $($inner:ident: $outer:ident),* }),* $(,)?
        },)?
        $(envelopes [$($envelope:ident),*],)?
        $(twins {
            write { $($whole:pat => $written:expr,)* },
            read { $($twin:pat => $read:expr,)* },
            values $twins:expr,
        },)?
    ) => {
        impl Choice for $domain {
            type Oneof = $oneof;
            const WHAT: &'static str = $what;

            fn to_oneof(&self) -> $oneof {
                match self {
                    $($(Self::$unit => $oneof::$unit($module::$unit {}),)*)?
                    $($(Self::$message(inner) => $oneof::$message(Wire::to_wire(inner)),)*)?
                    $($(Self::$value(inner) => $oneof::$value($module::$named {
                        $held: Field::to_field(inner),
                    }),)*)?
                    $($(Self::$record { $($field),* } => $oneof::$record($module::$record {
                        $($field: Field::to_field($field),)*
                    }),)*)?
                    $($(Self::$other { $($inner),* } => $oneof::$other($module::$called {
                        $($outer: Field::to_field($inner),)*
                    }),)*)?
                    $($($whole => $written,)*)?
                }
            }

            fn from_oneof(oneof: $oneof) -> Result<Self, ConversionError> {
                Ok(match oneof {
                    $($($oneof::$unit($module::$unit {}) => Self::$unit,)*)?
                    $($($oneof::$message(inner) => Self::$message(Wire::from_wire(inner)?),)*)?
                    $($($oneof::$value(inner) => {
                        Self::$value(Field::from_field(inner.$held, stringify!($held))?)
                    })*)?
                    $($($oneof::$record(inner) => Self::$record {
                        $($field: Field::from_field(inner.$field, stringify!($field))?,)*
                    },)*)?
                    $($($oneof::$other(inner) => Self::$other {
                        $($inner: Field::from_field(inner.$outer, stringify!($outer))?,)*
                    },)*)?
                    $($($twin => $read,)*)?
                    $($($oneof::$envelope(_) => {
                        return Err(ConversionError::new("an envelope is in another one"));
                    })*)?
                })
            }

            #[cfg(test)]
            fn values() -> proptest::strategy::BoxedStrategy<Self> {
                use proptest::strategy::Strategy;

                let variants = proptest::strategy::Union::new([
                    $($(proptest::strategy::Just(Self::$unit).boxed(),)*)?
                    $($(Field::values().prop_map(Self::$message).boxed(),)*)?
                    $($(Field::values().prop_map(Self::$value).boxed(),)*)?
                    $($(composed!(Self::$record { $($field: $field),* }),)*)?
                    $($(composed!(Self::$other { $($inner: $inner),* }),)*)?
                ].into_iter()$(.chain($twins))?);
                variants.boxed()
            }
        }
    };
}

/// Converts a `oneof` whose message holds nothing else.
macro_rules! wrapped {
    ($domain:ident in $message:path, $field:ident $(, absent $absent:expr)?) => {
        impl Wire for $domain {
            type Message = $message;
            const WHAT: &'static str = <Self as Choice>::WHAT;

            fn to_wire(&self) -> $message {
                $message { $field: Some(self.to_oneof()) }
            }

            fn from_wire(message: $message) -> Result<Self, ConversionError> {
                Self::from_present(message.$field)
            }

            $(fn absent() -> Option<Self> {
                $absent
            })?

            #[cfg(test)]
            fn values() -> proptest::strategy::BoxedStrategy<Self> {
                Choice::values()
            }
        }
    };
}

/// Converts a `oneof` that is one of several fields of a message.
macro_rules! embedded {
    ($domain:ident) => {
        impl Field for $domain {
            type Wire = Option<<Self as Choice>::Oneof>;

            fn to_field(&self) -> Self::Wire {
                Some(self.to_oneof())
            }

            fn from_field(field: Self::Wire, _name: &'static str) -> Result<Self, ConversionError> {
                Self::from_present(field)
            }

            #[cfg(test)]
            fn values() -> proptest::strategy::BoxedStrategy<Self> {
                Choice::values()
            }
        }
    };
}
