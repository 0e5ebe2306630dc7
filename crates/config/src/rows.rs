//! The macro that makes the struct `Config`, its defaults and the list of parameters from the rows of the table.

/// Turns a field's name into a parameter's: `tcp_backlog` is `tcp-backlog`.
pub(crate) const fn kebab<const LENGTH: usize>(field: &str) -> [u8; LENGTH] {
    let mut name = [0; LENGTH];
    let mut index = 0;
    while index < LENGTH {
        let byte = field.as_bytes()[index];
        name[index] = if byte == b'_' { b'-' } else { byte };
        index += 1;
    }
    name
}

/// Makes the struct, its defaults and the table from rows of
/// `/// documentation`, `field: type = "default", kind, when it can change, aliases…;`.
macro_rules! parameters {
    ($($group:literal { $(
        $(#[doc = $doc:literal])+
        $field:ident: $type:ty = $default:literal, $kind:expr, $change:expr $(, $alias:expr)*;
    )+ })+) => {
        /// All settings of a server. A clone is a consistent snapshot; share it behind an atomic pointer.
        ///
        /// A parameter is named like its field, with `-` for `_`.
        #[derive(Clone, Debug, PartialEq)]
        pub struct Config {
            $($(
                $(#[doc = $doc])+
                #[doc = concat!("\n\nDefault: `\"", $default, "\"`.")]
                pub $field: $type,
            )+)+
            pub(crate) inert: Inert,
            pub(crate) origin: Sources,
        }

        impl Default for Config {
            fn default() -> Self {
                Self {
                    $($($field: Field::parse(&$kind, $default, None)
                        .expect("a default in the table is a valid value"),)+)+
                    inert: Inert::default(),
                    origin: Sources::default(),
                }
            }
        }

        /// The rows of the table.
        pub(crate) static PARAMETERS: &[Parameter] = &[$($(Parameter {
            name: {
                const FIELD: &str = stringify!($field);
                const NAME: [u8; FIELD.len()] = $crate::rows::kebab(FIELD);
                match str::from_utf8(&NAME) {
                    Ok(name) => name,
                    Err(_) => panic!("a field's name is ASCII"),
                }
            },
            group: $group,
            doc: concat!($($doc, "\n"),+),
            default: $default,
            kind: $kind,
            change: $change,
            secret: <$type as Field>::SECRET,
            aliases: &[$($alias),*],
            get: |config| config.$field.to_text(&$kind),
            set: |config, text| {
                config.$field = Field::parse(&$kind, text, Some(&config.$field))?;
                Ok(())
            },
        },)+)+];
    };
}

pub(crate) use parameters;
