//! Checks of the repository: its documents, its layers and its lists.

mod doc_links;
mod documents;
mod ignored_tests;
mod layering;
mod limits;
mod settings;
