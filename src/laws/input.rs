//! The law for untrusted input.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Debug;

use super::{Failure, Law};
use crate::codec::{Codec, Columns};
use crate::kernel::{Causal, Delta};
use crate::replica::Replica;

/// Gives the bytes of a delta or a state to two replicas, and checks [`Law::AcceptedInput`]: both
/// read the same, and each reads as its state does after it was saved and loaded. Returns false if
/// the bytes were refused.
///
/// The bytes may be forged in any way. The replicas must have received the same before. So after an
/// edit on one of them, pass its delta, too.
///
/// ```
/// use rejoin::{Causal, Codec, Replica, Text, laws};
///
/// let mut twins = [Replica::<Text>::new(), Replica::new()];
/// let read = |text: &Causal<Text>| text.to_string();
/// assert_eq!(laws::accept(&mut twins, b"nonsense", read), Ok(false));
///
/// let delta = twins[0].edit(|text| text.push("tea")).delta;
/// assert_eq!(laws::accept(&mut twins, &delta.encode(), read), Ok(true));
/// ```
///
/// # Errors
///
/// A [`Failure`] with the bytes and the readings that differ.
pub fn accept<S: Columns + 'static, R: PartialEq + Debug>(
    replicas: &mut [Replica<S>; 2],
    bytes: &[u8],
    read: impl Fn(&Causal<S>) -> R,
) -> Result<bool, Failure> {
    let broken = |seen: String| Failure {
        law: Law::AcceptedInput,
        story: Vec::from([format!("both receive {bytes:?}")]),
        seen,
    };
    let (mut readings, mut is_accepted) = (Vec::new(), false);
    for replica in replicas {
        is_accepted |= match Delta::<S>::decode(bytes) {
            Ok(delta) => replica.try_apply(delta).is_ok(),
            Err(_) => {
                Causal::<S>::decode(bytes).is_ok_and(|state| replica.try_join(Cow::Owned(state)).is_ok())
            }
        };
        let reading = read(replica.state());
        let loaded = Causal::<S>::decode(&replica.state().encode());
        let loaded = read(&loaded.map_err(|error| broken(format!("the state cannot be loaded: {error}")))?);
        if loaded != reading {
            return Err(broken(format!("a replica reads {reading:?}, and its loaded state {loaded:?}")));
        }
        readings.push(reading);
    }
    if readings[0] == readings[1] {
        Ok(is_accepted)
    } else {
        Err(broken(format!("one reads {:?}, and the other {:?}", readings[0], readings[1])))
    }
}
