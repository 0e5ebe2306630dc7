//! Tests of the request scanner and the reply writer.

mod common;
mod fragments;
mod replies;
mod requests;
