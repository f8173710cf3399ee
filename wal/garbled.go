package wal

import "github.com/millrace-mq/millrace/segment"

// sectorSize is the least that a disk writes at once.
const sectorSize = 512

// endsGarbled reports whether the bytes that the tail rule has dropped from a scanned segment look like a finished write that was damaged
// later. An unfinished write lacks whole sectors, which read as zeros.
//
// That is evidence and no proof. A reused file has old bytes in its unwritten sectors, and damage or a message may consist of zeros. So
// it serves only for a warning.
func (c *candidate) endsGarbled() bool {
	data, at, length := c.mapping.Bytes(), c.scan.End, c.scan.Torn
	if length == 0 { // the batch header may be what is damaged
		first, err := segment.RecordAt(data, min(int(at)+segment.BatchHeaderSize, len(data)))
		if err != nil || first.LSN() != c.scan.Last+1 || !first.Valid() {
			return false
		}
		length = int64(segment.BatchHeaderSize + len(first))
	}
	for end := min(at+length, int64(len(data))); at < end; {
		next := min(roundDown(at, sectorSize)+sectorSize, end)
		if allZeros(data[at:next]) {
			return false
		}
		at = next
	}
	return true
}
