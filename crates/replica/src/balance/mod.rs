//! Spreads the leaders of a host's groups over the hosts.
//!
//! A host's *share* is the number of groups that it would lead if every voter of a group led it
//! equally often, and its *surplus* is the number that it leads beyond that. Hosts report both to
//! their peers. No host coordinates: each gives away only its own leaderships, in rounds.
//!
//! Leaders do not flap, for three reasons:
//!
//! * A leadership moves only to a host whose surplus is lower by more than one. Every move thus
//!   lowers the sum of the squared surpluses, and a single group never moves.
//! * In one round, a host closes only `1 / hosts` of its gap to a peer. So the peer is not
//!   overloaded even if all hosts act on the same report.
//! * A host is offered nothing until it has been healthy for a while, nor after a failed transfer.

mod balancer;
mod stake;

pub(crate) use self::balancer::Balancer;
pub(crate) use self::stake::Stake;
