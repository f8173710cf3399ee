package segment

import (
	"encoding/binary"
	"errors"
)

// The members of a cluster have the same batches at the same offsets, but each has its own epochs and watermarks. The functions here
// change those in place, so that bytes from one member fit into another's log.

// Restamp gives the batch another epoch and watermark. The bytes that it was parsed from must be writable.
func (v *BatchView) Restamp(epoch uint64, synced LSN) {
	if v.Epoch == epoch && v.Synced == synced {
		return
	}
	v.Epoch, v.Synced = epoch, synced
	p := v.data[v.Offset:]
	putBatchHeader(p, v.BatchHeader)
	crc := checksum(p[batchLength:BatchHeaderSize])
	for _, record := range v.Records() {
		crc = extend(crc, record[:recordLSN])
	}
	binary.LittleEndian.PutUint32(p[batchCRC:], crc)
}

// RestampFile changes the epoch of a file of either kind, and limits the watermarks of its batches to a range. It computes checksums
// again, so the caller must have verified the file.
func RestampFile(data []byte, from, to uint64, minSynced, maxSynced LSN) {
	for at := HeaderSize; ; {
		if block, ok := parseBlockHeader(data, at, from); ok {
			p := data[at : at+blockHeaderSize]
			binary.LittleEndian.PutUint64(p[blockEpoch:], to)
			binary.LittleEndian.PutUint32(p[blockCRC:], checksum(p[blockEpoch:]))
			at += blockHeaderSize + align(block.Compressed)
		} else if batch, err := ParseBatch(data, at, from); err == nil {
			batch.Restamp(to, min(max(batch.Synced, minSynced), maxSynced))
			at += batch.Length
		} else {
			break
		}
	}
	binary.LittleEndian.PutUint64(data[headerEpoch:], to)
	sealHeader(data[:HeaderSize])
	trailer := data[len(data)-TrailerSize:]
	if footer, _, err := footerOf(data, from); err == nil {
		binary.LittleEndian.PutUint64(footer[footerEpoch:], to)
		binary.LittleEndian.PutUint32(trailer[trailerCRC:], checksum(footer[:footerHead]))
	} else if !errors.Is(err, ErrFormerFooter) {
		return
	}
	binary.LittleEndian.PutUint64(trailer[trailerEpoch:], to)
	binary.LittleEndian.PutUint32(trailer[trailerSelf:], checksum(trailer[:trailerSelf]))
}
