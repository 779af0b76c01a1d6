//! What people read and write. The node, the client commands and the offline commands share it.

pub mod failure;
pub mod size;
pub mod spreadsheet;
pub mod suggest;
pub mod text_file;

#[cfg(feature = "output")]
pub mod output;
#[cfg(feature = "output")]
pub mod output_format;
