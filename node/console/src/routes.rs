//! The table of all console URLs. Names and keys are in the query, where browsers leave `..` and `//` alone.

use axum::http::Method;
use futures::future::BoxFuture;

use crate::pages::{
    access_keys, account, activity, adopted, ask, audit, backend, buckets, costs, documents,
    folder, groups, home, inventories, keys, lifecycle, links, moves, nodes, notifications, object,
    past, people, properties, protection, regions, replication, search, selection, settings, share,
    storage, switchovers, tiers, traffic, transfer, upload, urls, user, why,
};
use crate::problem::PageResult;
use crate::request::PageRequest;
use crate::visit::Visit;
use crate::{session, sso};

/// Changes whose duration depends on the amount of data.
pub const BULK: [&str; 12] = [
    "/upload",
    "/upload/form",
    "/upload/complete",
    "/folder/zip",
    "/folder/copy",
    "/folder/rename",
    "/folder/past",
    "/folder/tier",
    "/folder/restore",
    "/object/bring-back",
    "/storage/backend/lose",
    "/costs/plan",
];

pub type Page = for<'a> fn(&'a Visit<'a>) -> BoxFuture<'a, PageResult>;

pub enum Route {
    /// An endpoint for programs. It ignores cookies, so it may be called from anywhere.
    Program(for<'a> fn(&'a PageRequest) -> BoxFuture<'a, PageResult>),
    Open(for<'a> fn(&'a PageRequest) -> BoxFuture<'a, PageResult>),
    SignedIn(Page),
    /// A page that needs `vaultaire:Operate`, even to show its confirmation.
    Operator(Page),
}

macro_rules! routes {
    ($($kind:ident { $($method:ident $path:literal $page:path;)* })*) => {
        pub fn find(method: &Method, path: &str) -> Option<Route> {
            match (if method == Method::HEAD { "GET" } else { method.as_str() }, path) {
                $($((stringify!($method), $path) => Some(Route::$kind(|request| Box::pin($page(request)))),)*)*
                _ => None,
            }
        }
    };
}

routes! {
    Program {
        GET  "/graphql" ask::endpoint::serve;
        POST "/graphql" ask::endpoint::serve;
        PUT "/graphql" ask::endpoint::refuse_method;
        PATCH "/graphql" ask::endpoint::refuse_method;
        DELETE "/graphql" ask::endpoint::refuse_method;
        OPTIONS "/graphql" ask::endpoint::refuse_method;
    }
    Open {
        GET  "/sign-in" session::show;
        POST "/sign-in" session::sign_in;
        GET  "/sign-in/company" sso::leave;
        GET  "/sign-in/back" sso::come_back;
    }
    SignedIn {
        POST "/sign-out" session::sign_out;
        GET  "/" home::show;
        GET  "/account" account::show;
        POST "/account/key" account::show_key;
        POST "/account/keys" access_keys::create;
        POST "/account/keys/activate" access_keys::activate;
        POST "/account/keys/deactivate" access_keys::deactivate;
        POST "/account/keys/delete" access_keys::delete;
        GET  "/search" search::show;
        GET  "/ask" ask::show;
        POST "/ask" ask::send;

        GET  "/buckets" buckets::show;
        POST "/buckets" buckets::create;
        POST "/buckets/delete" buckets::delete;
        GET  "/folder" folder::show;
        POST "/folder" folder::create;
        POST "/folder/zip" selection::zip;
        POST "/folder/delete" selection::delete;
        POST "/folder/copy" transfer::copy;
        POST "/folder/rename" transfer::rename;
        POST "/folder/urls" urls::show;
        GET  "/folder/past" past::show;
        POST "/folder/past" past::bring_back;
        POST "/upload/form" upload::from_form;
        PUT  "/upload" upload::put;
        POST "/upload/begin" upload::begin;
        POST "/upload/complete" upload::complete;
        POST "/upload/discard" upload::discard;
        GET  "/object" object::show;
        GET  "/object/bytes" object::bytes;
        POST "/object/tags" object::guards::set_tags;
        POST "/object/hold" object::guards::hold;
        POST "/object/retain" object::guards::retain;
        POST "/object/bring-back" object::versions::bring_back;
        POST "/object/remove" object::versions::remove;
        POST "/object/restore" moves::restore_object;
        GET  "/links" links::show;
        POST "/links" share::create;
        POST "/links/withdraw" links::revoke;
        POST "/links/restore" links::restore;
        POST "/links/settings" links::configure;

        GET  "/settings" settings::show;
        POST "/settings/versioning" settings::set_versioning;
        POST "/settings/encryption" protection::set_encryption;
        POST "/settings/public-access" protection::set_public_access;
        POST "/settings/object-lock" protection::set_object_lock;
        POST "/settings/ownership" properties::set_ownership;
        POST "/settings/tags" properties::set_tags;
        POST "/settings/website" properties::set_website;
        GET  "/settings/document" documents::show;
        POST "/settings/document" documents::save;
        POST "/settings/lifecycle" lifecycle::add;
        POST "/settings/lifecycle/remove" lifecycle::remove;
        GET  "/settings/notifications" notifications::show_form;
        POST "/settings/notifications" notifications::add;
        POST "/settings/notifications/remove" notifications::remove;
        GET  "/settings/replication" replication::show_form;
        POST "/settings/replication" replication::add;
        POST "/settings/replication/remove" replication::remove;
        POST "/settings/inventory" inventories::add;
        POST "/settings/inventory/end" inventories::end;

        GET  "/people" people::show;
        GET  "/people/user" user::show;
        GET  "/people/groups" groups::show;
        GET  "/people/why" why::show;

        GET  "/storage" storage::show;
        GET  "/storage/backend" backend::show;
        GET  "/storage/tiers" tiers::show;
        GET  "/storage/regions" regions::show;
        GET  "/storage/adopted" adopted::show;
        GET  "/storage/keys" keys::show;

        GET  "/costs" costs::show;
        GET  "/costs/savings" costs::savings;
        GET  "/activity" activity::show;
        GET  "/activity/audit" audit::show;
        GET  "/activity/traffic" traffic::show;
        GET  "/activity/tables" inventories::show;
    }
    Operator {
        POST "/folder/tier" moves::send;
        POST "/folder/restore" moves::restore_folder;
        POST "/settings/quota" settings::set_quota;
        POST "/settings/copies" settings::set_copies;
        POST "/settings/tiering" settings::set_tiering;
        POST "/settings/archives" settings::set_archives;
        POST "/settings/lifecycle/release" lifecycle::release;

        POST "/people" people::add;
        POST "/people/user/disable" user::disable;
        POST "/people/user/enable" user::enable;
        POST "/people/user/delete" user::delete;
        POST "/people/user/key" access_keys::create;
        POST "/people/user/key/activate" access_keys::activate;
        POST "/people/user/key/deactivate" access_keys::deactivate;
        POST "/people/user/key/delete" access_keys::delete;
        POST "/people/user/policy" user::set_policy;
        POST "/people/user/groups" user::set_groups;
        POST "/people/sessions/end" user::end_sessions;
        POST "/people/groups" groups::save;
        POST "/people/groups/delete" groups::delete;
        POST "/people/roles" groups::save_role;
        POST "/people/roles/delete" groups::delete_role;

        POST "/storage/backend/check" backend::check;
        POST "/storage/backend/change" backend::change;
        POST "/storage/backend/lose" backend::lose;
        POST "/storage/backend/release" backend::release;
        POST "/storage/nodes/invite" nodes::invite;
        POST "/storage/nodes/role" nodes::set_role;
        POST "/storage/nodes/remove" nodes::remove;
        POST "/storage/tiers/price" tiers::set_price;
        POST "/storage/tiers/book" tiers::set_book;
        POST "/storage/regions/pause" regions::pause;
        POST "/storage/regions/requeue" regions::requeue;
        POST "/storage/regions/hand-over" regions::block_writes;
        POST "/storage/regions/switchover" switchovers::start;
        POST "/storage/regions/cancel-switchover" switchovers::cancel_for_site;
        POST "/storage/adopted/give-back" adopted::give_back;
        POST "/storage/keys" keys::create;
        POST "/storage/keys/rotate" keys::rotate;

        POST "/costs/plan" costs::plan;
        POST "/activity/moves" activity::pause_moves;
        POST "/activity/deletions" activity::pause_deletions;
        POST "/activity/webhooks" activity::put_webhook;
        POST "/activity/webhooks/delete" activity::delete_webhook;
        POST "/activity/tables" inventories::set_for_cluster;
    }
}
