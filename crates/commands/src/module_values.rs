//! Registers the types of module values.

/// Makes the types of this build known to the store, which must precede the reading of any data.
pub fn register_types() {
    #[cfg(feature = "json")]
    coterie_store::value::module::register(&coterie_json::JsonType);
    #[cfg(feature = "search")]
    coterie_store::value::module::register(&coterie_search::suggestions::SuggestionsType);
    coterie_modules::types().for_each(coterie_store::value::module::register);
}
