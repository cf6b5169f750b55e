//! The secret of a device, and the replica ids that belong to it.

use std::fmt;

use rejoin::ReplicaId;
use sha2::{Digest, Sha256};

/// The number of bits of an id that are random. The other 80 are the hash of the secret.
const RANDOM_BITS: u32 = 48;

/// The secret that proves to a hub which replica ids belong to a client.
///
/// Each id of the device begins with a hash of the secret. So hubs need no table of devices, and a device
/// can write before anybody has signed in. Store the secret beside the documents.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Device {
    secret: [u8; 16],
    prefix: u128,
}

impl Device {
    /// Creates a device with a new secret.
    pub fn random() -> Self {
        Device::from_secret(ReplicaId::random().as_u128().to_be_bytes())
    }

    /// Returns the device with a stored [secret](Self::secret).
    pub fn from_secret(secret: [u8; 16]) -> Self {
        let hash = Sha256::digest(secret);
        Device { secret, prefix: u128::from_be_bytes(std::array::from_fn(|at| hash[at])) >> RANDOM_BITS }
    }

    /// Returns the secret.
    pub fn secret(&self) -> [u8; 16] {
        self.secret
    }

    /// Returns a new id for a replica on this device.
    pub fn new_id(&self) -> ReplicaId {
        let random = ReplicaId::random().as_u128() & ((1 << RANDOM_BITS) - 1);
        ReplicaId::from_u128(self.prefix << RANDOM_BITS | random)
    }

    /// Returns true if the id belongs to this device.
    pub fn owns(&self, id: ReplicaId) -> bool {
        id.as_u128() >> RANDOM_BITS == self.prefix
    }
}

impl fmt::Debug for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Device({:020x})", self.prefix)
    }
}
