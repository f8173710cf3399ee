package store

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/wal"
)

// scrubFile is the path of the file that holds the position of an unfinished pass, followed by a CRC-32. Without it, a node that restarts
// or changes its role often would check only its oldest files. Errors are ignored and nothing is synced: at worst a pass begins again.
type scrubFile string

func scrubFileIn(data string) scrubFile { return scrubFile(filepath.Join(data, "check-position")) }

func (f scrubFile) load() (at wal.ScrubPosition) {
	data, _ := os.ReadFile(string(f))
	n, err := binary.Decode(data, binary.LittleEndian, &at)
	if err != nil || len(data) != n+crc32.Size || binary.LittleEndian.Uint32(data[n:]) != crc32.ChecksumIEEE(data[:n]) {
		return wal.ScrubPosition{}
	}
	return at
}

func (f scrubFile) store(at wal.ScrubPosition) {
	if at == (wal.ScrubPosition{}) {
		_ = os.Remove(string(f))
		return
	}
	file, err := os.OpenFile(string(f), os.O_WRONLY|os.O_CREATE, 0o640)
	if err != nil {
		return
	}
	defer file.Close()
	data, _ := binary.Append(nil, binary.LittleEndian, at)
	_, _ = file.Write(binary.LittleEndian.AppendUint32(data, crc32.ChecksumIEEE(data)))
}
