//! Enums whose variants have names.
//!
//! The crate `strum` derives the same. But users of `Level` and `SyncPolicy` would have to import its trait, and the
//! library would build four more crates in place of this one macro.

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

            /// Returns the variant's name.
            $vis fn name(self) -> &'static str {
                match self {
                    $($type::$variant => $name,)+
                }
            }
        }
    };
}

pub(crate) use named_enum;
