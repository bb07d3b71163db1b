//! Tells the crate its optimisation level, so that a slow test can recommend a faster profile.

fn main() {
    let level = std::env::var("OPT_LEVEL").unwrap_or_default();
    println!("cargo::rustc-env=BRUIT_SIM_OPT_LEVEL={level}");
    println!("cargo::rerun-if-changed=build.rs");
}
