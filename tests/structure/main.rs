//! Rules for the structure of the repository: layers, dependencies, folder sizes and comment style.
//!
//! These tests read source files and Cargo's dependency tree. They share one binary, which saves
//! link time.

mod check;
mod cycles;
mod dependencies;
mod disguises;
mod front_ends;
mod layers;
mod marks;
mod module;
mod mutants;
mod purity;
mod sources;
mod style;
