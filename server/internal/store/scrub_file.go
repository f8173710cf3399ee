package store

import (
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/sys/crcfile"
	"github.com/millrace-mq/millrace/wal"
)

// scrubFile is the path of the file that holds the position of an unfinished pass. Without it, a node that restarts
// or changes its role often would check only its oldest files. Errors are ignored and nothing is synced: at worst a pass begins again.
type scrubFile string

func scrubFileIn(data string) scrubFile { return scrubFile(filepath.Join(data, "check-position")) }

func (f scrubFile) load() wal.ScrubPosition { return crcfile.Read[wal.ScrubPosition](string(f)) }

func (f scrubFile) store(at wal.ScrubPosition) {
	if at == (wal.ScrubPosition{}) {
		_ = os.Remove(string(f))
		return
	}
	file, err := crcfile.Open(string(f))
	if err != nil {
		return
	}
	defer file.Close()
	_ = crcfile.Write(file, at)
}
