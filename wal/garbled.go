package wal

import "github.com/millrace-mq/millrace/segment"

// sectorSize is the least that a disk writes at once.
const sectorSize = 512

// endsGarbled reports whether the bytes that the tail rule has dropped from a scanned segment look like a finished write that was damaged
// later. An unfinished write lacks whole sectors, which read as zeros.
//
// That is evidence and no proof. A reused file has old bytes in its unwritten sectors, and damage or a message may consist of zeros. So
// newFile reports whether the file has a block of zeros after the batch, as a new one does.
func (c *candidate) endsGarbled() (garbled, newFile bool) {
	data, at, length := c.mapping.Bytes(), c.scan.End, c.scan.Torn
	if length == 0 { // the batch header may be what is damaged
		first, err := segment.RecordAt(data, min(int(at)+segment.BatchHeaderSize, len(data)))
		if err != nil || first.LSN() != c.scan.Last+1 || !first.Valid() {
			return false, false
		}
		length = int64(segment.BatchHeaderSize + len(first))
	}
	for end := min(at+length, int64(len(data))); at < end; {
		next := min(roundDown(at, sectorSize)+sectorSize, end)
		if allZeros(data[at:next]) {
			return false, false
		}
		at = next
	}
	at = roundUp(at, blockSize) // a write may pad its last block
	return true, at+blockSize <= int64(len(data)) && allZeros(data[at:at+blockSize])
}
