//! Starts the program as people start `redis-server`, and checks its messages when something is wrong.

mod background;
mod ephemeral;
mod logs;
mod messages;
mod restart;
mod settings;
