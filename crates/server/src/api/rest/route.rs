//! Finds the endpoint of a request, and refuses parameters that it would ignore.

use std::borrow::Cow;

use hyper::{Method, Uri};

use crate::api::query::{Query, segment};
use crate::api::{ApiError, ErrorKind};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Endpoint {
    GetKey,
    PutKey,
    DeleteKey,
    GetItem,
    PostItem,
    PutItem,
    DeleteItem,
    Range,
    Batch,
    ReadingCall,
    WritingCall,
    Functions,
    PostFunction,
    GetFunction,
    DeleteFunction,
    ClusterStatistics,
    AdminStatistics,
    Watch,
    Health,
    Description,
}

/// The parameters of every endpoint that touches data, so that a client can add them to all its requests.
const COMMON: &str = "db read write";

impl Endpoint {
    /// Returns the names of the query parameters.
    pub fn parameters(self) -> impl Iterator<Item = &'static str> {
        use Endpoint::*;
        let names = match self {
            GetKey | GetItem | Batch => ["", COMMON],
            PutKey => ["ttl context", COMMON],
            DeleteKey => ["context", COMMON],
            PostItem | PutItem => ["ttl if_version", COMMON],
            DeleteItem => ["if_version", COMMON],
            Range => ["prefix from to reverse limit cursor", COMMON],
            ReadingCall => ["fn arg prefix from to reverse limit", COMMON],
            WritingCall => ["fn prefix from to reverse limit", COMMON],
            Watch => ["key prefix cursor db", ""],
            ClusterStatistics | AdminStatistics => ["db", ""],
            Functions | PostFunction | GetFunction | DeleteFunction | Health | Description => {
                ["", ""]
            }
        };
        names.into_iter().flat_map(str::split_ascii_whitespace)
    }

    fn check(self, query: Query<'_>) -> Result<(), ApiError> {
        let mut seen = 0_u32;
        for (name, _) in query.pairs() {
            let name = String::from_utf8_lossy(&name);
            let Some(index) = self.parameters().position(|it| it == name) else {
                let known = Vec::from_iter(self.parameters()).join(", ");
                let known = if known.is_empty() { "none" } else { &known };
                let message =
                    format!("Unknown parameter '{name:.64}'. This request takes {known}.");
                return Err(ApiError::invalid(message));
            };
            if seen & (1 << index) != 0 && name != "arg" {
                let message = format!("The parameter '{name}' is given twice.");
                return Err(ApiError::invalid(message));
            }
            seen |= 1 << index;
        }
        Ok(())
    }
}

/// An endpoint, with the decoded parts of its path. Those that it lacks are empty.
pub struct Route<'u> {
    pub endpoint: Endpoint,
    /// The key, the partition key or the name of the function.
    pub name: Cow<'u, [u8]>,
    pub range_key: Cow<'u, [u8]>,
}

/// The methods of a path as the `Allow` header lists them, and their endpoints in the same order.
type Methods = (&'static str, &'static [Endpoint]);

/// Returns whether a path belongs to this API. No command has one of these names.
pub fn serves(path: &str) -> bool {
    matches!(
        path.split('/').nth(1),
        Some("api" | "items" | "batch" | "functions" | "openapi.json")
    )
}

impl<'u> Route<'u> {
    pub fn of(method: &Method, uri: &'u Uri) -> Result<Self, ApiError> {
        let Some(((allowed, endpoints), name, range_key)) = resolve(uri.path()) else {
            let message = "There is no such route. /openapi.json lists them.";
            return Err(ApiError::new(ErrorKind::NotFound, message));
        };
        let mut methods = allowed.split(',').zip(endpoints);
        let Some((_, &endpoint)) = methods.find(|(it, _)| it.trim_ascii() == method.as_str())
        else {
            let message = format!("This route allows {allowed}.");
            return Err(ApiError::new(ErrorKind::Method(allowed), message));
        };
        let query = Query::of(uri);
        let endpoint = match endpoint {
            Endpoint::Range if query.get("fn").is_some() => Endpoint::ReadingCall,
            other => other,
        };
        endpoint.check(query)?;
        Ok(Route {
            endpoint,
            name: segment(name),
            range_key: segment(range_key),
        })
    }
}

/// Splits a path. Its last variable part may contain slashes.
fn resolve(path: &str) -> Option<(Methods, &str, &str)> {
    use Endpoint::*;
    const KEY: Methods = (
        "GET, PUT, DELETE, HEAD",
        &[GetKey, PutKey, DeleteKey, GetKey],
    );
    const ITEM: Methods = (
        "GET, PUT, DELETE, HEAD",
        &[GetItem, PutItem, DeleteItem, GetItem],
    );
    const PARTITION: Methods = (
        "GET, PUT, DELETE, POST, HEAD",
        &[Range, PutItem, DeleteItem, WritingCall, Range],
    );
    const FUNCTION: Methods = (
        "GET, DELETE, HEAD",
        &[GetFunction, DeleteFunction, GetFunction],
    );
    if let Some(key) = path.strip_prefix("/api/v1/kv/") {
        return Some((KEY, key, ""));
    }
    if let Some(keys) = path.strip_prefix("/items/") {
        return Some(match keys.split_once('/') {
            Some((partition_key, range_key)) => (ITEM, partition_key, range_key),
            None => (PARTITION, keys, ""),
        });
    }
    if let Some(name) = path.strip_prefix("/functions/") {
        return Some((FUNCTION, name, ""));
    }
    let methods: Methods = match path {
        "/items" => ("POST", &[PostItem]),
        "/batch" => ("POST", &[Batch]),
        "/functions" => ("GET, POST, HEAD", &[Functions, PostFunction, Functions]),
        "/api/v1/cluster/health" => ("GET, HEAD", &[Health; 2]),
        "/api/v1/cluster/stats" => ("GET, HEAD", &[ClusterStatistics; 2]),
        "/api/v1/admin/stats" => ("GET, HEAD", &[AdminStatistics; 2]),
        "/api/v1/watch" => ("GET", &[Watch]),
        "/openapi.json" => ("GET, HEAD", &[Description; 2]),
        _ => return None,
    };
    Some((methods, "", ""))
}
