//! The hardware around the processes: the network, the disks, and their faults.

pub mod certificates;
mod conditions;
mod device;
pub mod keys;
pub mod network;
mod volume;

pub use self::conditions::{Conditions, SharedConditions};
pub use self::device::Device;
pub use self::volume::{Volume, VolumeId};
