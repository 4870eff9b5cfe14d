//! The HTML building blocks of console pages. The maud templates escape every value that is put into them.

pub mod demo;
pub mod frame;
pub mod parts;
pub mod words;
