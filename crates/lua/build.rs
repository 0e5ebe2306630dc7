//! Compiles Lua with `string_hash.h`, and links it in place of the copy that `mlua` brings.

use std::{env, fs, io};

const HEADER: &str = "string_hash.h";

fn main() -> io::Result<()> {
    // `lua-src` has no option for further flags. The compiler runs in this crate's folder.
    let flags = env::var("CFLAGS").unwrap_or_default();
    // SAFETY: There is no other thread yet.
    unsafe { env::set_var("CFLAGS", format!("{flags} -I. -DLUA_USER_H=<{HEADER}>")) };
    let built = lua_src::Build::new().build(lua_src::Lua51);

    // The linker takes nothing from `mlua`'s archive once this one has defined every symbol.
    let folder = built.lib_dir();
    fs::rename(
        folder.join("liblua5.1.a"),
        folder.join("libcoterie_lua51.a"),
    )?;
    println!("cargo::rustc-link-search=native={}", folder.display());
    println!("cargo::rustc-link-lib=static:+whole-archive=coterie_lua51");
    println!("cargo::rerun-if-changed={HEADER}");
    Ok(())
}
