package wire

import "hash/crc32"

// ChainLength is the number of slots after which the log checksum (ChainCRC) restarts. It starts at slot 1, slot
// ChainLength+1 and so on.
const ChainLength = 1024

// ChainCRC extends chain, the running checksum of a group's chosen values, with the value of slot s. f is the sealed
// Accept or Learn frame that holds the value. The result covers, in order, all values since the checksum last restarted
// (see ChainLength), and is never 0. Replicas that have learned the same values get the same checksum.
//
// ChainCRC does not reread a large value. It derives the value's CRC from the frame's CRC; see UpdateFrameCRC.
func ChainCRC(chain uint32, s Slot, f *Buffer) uint32 {
	if s%ChainLength == 1 {
		chain = 0
	}
	// Combine the CRCs arithmetically, as if they were concatenated. Passing them to crc32.Update as bytes would cause
	// a heap allocation.
	if chain = shiftCRC(^chain, 4) ^ valueCRC(f.Bytes()); chain == 0 {
		chain = 1
	}
	return chain
}

// valueCRC returns the CRC of the value in a sealed frame, which is everything after the fixed part.
func valueCRC(frame []byte) uint32 {
	value := frame[AcceptHeadroom:]
	if len(value) < shiftMin {
		return crc32.Checksum(value, Castagnoli)
	}
	before := crc32.Update(crc32.Checksum(frame[:HeaderSize-4], Castagnoli), Castagnoli,
		frame[HeaderSize:AcceptHeadroom])
	return shiftCRC(before, len(value)) ^ le.Uint32(frame[HeaderSize-4:])
}
