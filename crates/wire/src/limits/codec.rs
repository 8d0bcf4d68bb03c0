//! The codec of all generated gRPC stubs: protobuf, with limits checked before decoding.

use core::marker::PhantomData;

use bytes::Buf;
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

use super::Limited;

/// Encodes `E` and decodes `D`.
#[derive(Default)]
pub(crate) struct LimitedCodec<E, D>(PhantomData<(E, D)>);

impl<E: Message + 'static, D: Limited + 'static> Codec for LimitedCodec<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = ProstEncoder<E>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::default()
    }

    fn decoder(&mut self) -> Self {
        Self(PhantomData)
    }
}

impl<E, D: Limited> Decoder for LimitedCodec<E, D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        // Splits the receive buffer; it does not copy.
        D::decode_limited(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }
}
