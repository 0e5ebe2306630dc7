//! Processor time of the process.

use coterie_base::system::processor::Times;

use super::value::{Field, Value};

pub(super) fn cpu() -> Vec<Field> {
    let (process, main) = (Times::of_process(), Times::of_main_thread());
    let children = Times::of_children();
    let field = |name, seconds| Field::new(name, Value::Decimal(seconds, 6));
    vec![
        field("used_cpu_sys", process.system),
        field("used_cpu_user", process.user),
        field("used_cpu_sys_children", children.system),
        field("used_cpu_user_children", children.user),
        field("used_cpu_sys_main_thread", main.system),
        field("used_cpu_user_main_thread", main.user),
    ]
}
