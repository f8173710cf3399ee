package wal

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
)

func TestRecoveryTellsDamageFromAnUnfinishedWrite(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change  func(fromBody []byte)
		garbled bool
	}{
		"a flipped bit":               {func(b []byte) { b[0] ^= 1 }, true},
		"unfinished in a new file":    {func(b []byte) { clear(b) }, false},
		"unfinished in a reused file": {func(b []byte) { copy(b, bytes.Repeat([]byte("o"), len(b))) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := openLog(t, Config{Dir: t.TempDir()})
			body := strings.Repeat("x", 4*sectorSize)
			appendBodies(t, l, "first")
			appendBodies(t, l, body)
			dir, _ := copied(t, l)
			edit(t, filepath.Join(dir, segmentName(1)), func(data []byte) []byte {
				data = append(data[:l.Segments()[0].End], make([]byte, 4*blockSize)...)
				c.change(data[bytes.Index(data, []byte(body)):])
				return data
			})
			if r := openLog(t, Config{Dir: dir}).Recovery(); r.Garbled != c.garbled {
				t.Errorf("recovery: %+v", r)
			}
		})
	}
}
