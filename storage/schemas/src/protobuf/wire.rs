//! Splits Protobuf's wire format into fields.

use crate::limited_json::DEPTH_MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WireType {
    Varint,
    Fixed64,
    Delimited,
    Group,
    Fixed32,
}

const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;

pub(crate) fn varint(data: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..70).step_by(7) {
        let byte = *data.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

pub(crate) fn zigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

/// Reads a field. Its content has neither the length nor the end of a group.
pub(crate) fn field<'a>(data: &mut &'a [u8]) -> Option<(u32, WireType, &'a [u8])> {
    let tag = varint(data)?;
    let number = u32::try_from(tag >> 3).ok().filter(|number| *number > 0)?;
    if tag & 7 == GROUP_START {
        return Some((number, WireType::Group, group(data)?));
    }
    let wire = wire_type(tag)?;
    Some((number, wire, content(wire, data)?))
}

fn wire_type(tag: u64) -> Option<WireType> {
    match tag & 7 {
        0 => Some(WireType::Varint),
        1 => Some(WireType::Fixed64),
        2 => Some(WireType::Delimited),
        5 => Some(WireType::Fixed32),
        _ => None,
    }
}

/// Reads the content of a field that is no group.
pub(crate) fn content<'a>(wire: WireType, data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = match wire {
        WireType::Varint => data.iter().take(10).position(|byte| *byte < 0x80)? + 1,
        WireType::Fixed64 => 8,
        WireType::Fixed32 => 4,
        WireType::Delimited => varint(data)?.try_into().ok()?,
        WireType::Group => return None,
    };
    data.split_off(..length)
}

fn group<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (whole, mut depth) = (*data, 1);
    while depth <= DEPTH_MAX {
        let (length, tag) = (whole.len() - data.len(), varint(data)?);
        match tag & 7 {
            GROUP_START => depth += 1,
            GROUP_END if depth == 1 => return Some(&whole[..length]),
            GROUP_END => depth -= 1,
            _ => _ = content(wire_type(tag)?, data)?,
        }
    }
    None
}
