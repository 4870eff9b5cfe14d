//! The building blocks of admin calls: how a module declares its handlers (`handler`), resource `names`, `pages`,
//! `streams`, and the `control` plane that commits an operator's changes. Each handler is defined in the module of
//! its feature, and `admin_port` serves them all.

pub mod method;
pub mod handler;
pub mod permissions;
pub mod details;
pub mod conditions;
pub mod completed_calls;
pub mod recent_requests;
pub mod names;
pub mod pages;
pub mod streams;
pub mod labels;
pub mod control;
