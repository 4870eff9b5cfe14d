//! The console's pages. Each module renders a page and handles its forms.

pub mod home;
pub mod alarms;
pub mod account;
pub mod search;
pub mod ask;

// Buckets and objects.
pub mod buckets;
pub mod folder;
pub mod sorting;
pub mod selection;
pub mod transfer;
pub mod urls;
pub mod upload;
pub mod past;
pub mod object;
pub mod moves;
pub mod share;
pub mod links;
pub mod settings;
pub mod protection;
pub mod properties;
pub mod documents;
pub mod lifecycle;
pub mod notifications;
pub mod replication;
pub mod sites;

// Users.
pub mod people;
pub mod user;
pub mod access_keys;
pub mod groups;
pub mod why;

// The cluster.
pub mod storage;
pub mod switchovers;
pub mod backend;
pub mod nodes;
pub mod tiers;
pub mod regions;
pub mod adopted;
pub mod keys;
pub mod costs;
pub mod activity;
pub mod audit;
pub mod traffic;
pub mod inventories;

// Helpers that several pages share.
pub mod batch;
mod confirmed;
pub mod edit;
pub mod pickers;
mod bucket_frame;
mod object_request;
