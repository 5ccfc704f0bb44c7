//! Enums whose variants have names.
//!
//! `strum` derives the same, but users of `Level` and `SyncPolicy` would have to import its trait
//! to list the variants, and the library would build four more crates, including a second version
//! of `syn`.

/// Defines an enum, with `ALL` variants in order and the `name` of each.
#[doc(hidden)]
#[macro_export]
macro_rules! named_enum {
    (
        $(#[$attribute:meta])* $vis:vis enum $type:ident {
            $($(#[$of_variant:meta])* $variant:ident = $name:expr,)+
        }
    ) => {
        $(#[$attribute])*
        $vis enum $type {
            $($(#[$of_variant])* $variant,)+
        }

        impl $type {
            /// All variants, in order.
            #[allow(dead_code, reason = "some enums need only the names")]
            $vis const ALL: [$type; [$($name),+].len()] = [$($type::$variant),+];

            /// The names of all variants, in order.
            #[doc(hidden)]
            #[allow(dead_code, reason = "few enums list their names")]
            $vis const NAMES: [&'static str; [$($name),+].len()] = [$($name),+];

            /// Returns the variant with this name.
            #[allow(dead_code, reason = "few enums are parsed")]
            $vis fn from_name(name: &str) -> Option<$type> {
                $type::ALL.into_iter().find(|variant| variant.name() == name)
            }

            /// Returns the variant's name.
            $vis fn name(self) -> &'static str {
                match self {
                    $($type::$variant => $name,)+
                }
            }
        }
    };
}

/// Makes serde write and read a [`named_enum`] as its name.
#[doc(hidden)]
#[macro_export]
macro_rules! serde_by_name {
    ($type:ident) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.name())
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(
                deserializer: D,
            ) -> Result<$type, D::Error> {
                let name = <String as serde::Deserialize>::deserialize(deserializer)?;
                $type::from_name(&name)
                    .ok_or_else(|| serde::de::Error::custom(format_args!("unknown name {name:?}")))
            }
        }
    };
}

pub use {named_enum, serde_by_name};
