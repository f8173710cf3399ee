package segment

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/millrace-mq/millrace/segment/crc"
)

// castagnoli is the polynomial of every checksum; constant after start.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(p []byte) uint32 { return extend(0, p) }

// ValidWithIEEE is [Record.Valid], and gets the IEEE CRC-32 of the payload's last n bytes from the same pass.
func (r Record) ValidWithIEEE(n int) (ieee uint32, valid bool) {
	head, tail := r[recordTime:len(r)-n], r[len(r)-n:]
	sum, ieee, done := crc.Both(tail)
	sum = extend(crc.Castagnoli.Shift(checksum(head), done)^sum, tail[done:])
	return crc32.Update(ieee, crc32.IEEETable, tail[done:]), r.finishChecksum(sum) == binary.LittleEndian.Uint32(r[recordCRC:])
}

// align rounds n up to the next multiple of eight: everything in a segment starts on one.
func align(n int) int { return (n + 7) &^ 7 }
