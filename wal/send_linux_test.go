//go:build !portable

package wal

import (
	"errors"
	"hash/crc32"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

const sentSegmentSize = 256 << 10

// stalledReader is a socket that was sent a body from the first file of a log, and has not read it.
type stalledReader struct {
	*testing.T
	log       *Log
	file      SegmentInfo
	lsn       segment.LSN
	body      string
	near, far *os.File
}

func stallReader(t *testing.T, cfg Config) *stalledReader {
	cfg.Dir, cfg.SegmentSize = t.TempDir(), sentSegmentSize
	pair, err := platform.SocketPair()
	must(t, err)
	r := &stalledReader{T: t, log: openLog(t, cfg), body: noise(sendFrom), near: os.NewFile(uintptr(pair[0]), "near"), far: os.NewFile(uintptr(pair[1]), "far")}
	t.Cleanup(func() { must(t, errors.Join(r.near.Close(), r.far.Close())) })
	appendBodies(t, r.log, "first")
	r.lsn = appendBodies(t, r.log, r.body)
	r.fill(1)
	r.file = r.log.Segments()[0]
	if n, err := r.send(); n != len(r.body) {
		t.Fatalf("%d bytes were sent: %v", n, err)
	}
	return r
}

func (r *stalledReader) send() (int, error) {
	v := r.log.NewView()
	defer v.Release()
	_, body, err := v.RecordToSend(r.lsn)
	if err == nil && body.CRC != crc32.ChecksumIEEE([]byte(r.body)) {
		r.Error("the body has a wrong CRC")
	}
	n, failure := v.SendFile(r.near.Fd(), body, 0)
	return n, errors.Join(err, failure)
}

// fill fills and seals some files.
func (r *stalledReader) fill(files int) {
	files += len(r.log.list())
	for len(r.log.list()) < files {
		appendSized(r.T, r.log, 1, sendFrom)
	}
	must(r, r.log.SyncTo(r.Context(), r.log.Last()))
	awaitSealed(r, r.log, files-1)
}

func (r *stalledReader) restart(whileClosed func(dir string) error) {
	closeLog(r, r.log)
	must(r, whileClosed(r.log.cfg.Dir))
	r.log = openLog(r, Config{Dir: r.log.cfg.Dir, SegmentSize: sentSegmentSize})
}

func TestStalledReaderGetsTheBytesThatWereSent(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*stalledReader){
		"retirement": func(*stalledReader) {},
		"compaction": func(r *stalledReader) {
			_, err := r.log.Compact(r.Context(), r.file.Base, r.file.Last, every(4), func() error { return nil })
			must(r, err)
		},
		"restart": func(r *stalledReader) { r.restart(func(string) error { return nil }) },
		"change of role": func(r *stalledReader) {
			r.restart(func(dir string) error {
				follower := openLog(r, Config{Dir: dir, SegmentSize: sentSegmentSize, Follows: true})
				return errors.Join(follower.Retire(r.file.Last+1), follower.Close())
			})
		},
		"crash after the rename to a spare": func(r *stalledReader) {
			r.restart(func(dir string) error { return os.Rename(r.file.Path, filepath.Join(dir, spareName(99))) })
		},
		"cut": func(r *stalledReader) { r.restart(func(dir string) error { return Cut(dir, r.lsn) }) },
		"repair": func(r *stalledReader) {
			r.restart(func(dir string) error {
				r.damage(r.file.End - 100)
				return Repair(r.Context(), dir, r.TempDir(), slog.New(slog.DiscardHandler), func(Repaired) error { return nil })
			})
		},
		"repair from a peer": func(r *stalledReader) {
			r.restart(func(string) error { return ReplaceFile(r.file.Path, r.damagedCopy()) }) // other bytes, so that a write in place shows
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := stallReader(t, Config{})
			event(r)
			must(t, r.log.Retire(r.file.Last+1))
			r.fill(2 * maxSpares)
			got := make([]byte, len(r.body))
			if _, err := io.ReadFull(r.far, got); err != nil || string(got) != r.body {
				t.Errorf("the bytes have changed in the socket: %v", err)
			}
		})
	}
}

// insideSentBody is an offset in the first file.
const insideSentBody = segment.HeaderSize + sendFrom/2

func (r *stalledReader) damage(at int64) {
	file, err := os.OpenFile(r.file.Path, os.O_WRONLY, 0)
	must(r, err)
	_, err = file.WriteAt([]byte("damage"), at)
	must(r, errors.Join(err, file.Close()))
}

func (r *stalledReader) damagedCopy() []byte {
	data, err := os.ReadFile(r.file.Path)
	must(r, err)
	return flip(insideSentBody)(data)
}

func TestEverySendVerifiesTheRecord(t *testing.T) {
	t.Parallel()
	r := stallReader(t, Config{})
	r.damage(insideSentBody)
	if n, err := r.send(); n > 0 || !errors.Is(err, segment.ErrCorrupt) {
		t.Errorf("%d bytes were sent: %v", n, err)
	}
}

func TestOnlyTheVerifiedFileIsSent(t *testing.T) {
	t.Parallel()
	r := stallReader(t, Config{})
	other := r.damagedCopy()
	must(t, errors.Join(os.Remove(r.file.Path), os.WriteFile(r.file.Path, other, 0o600)))
	r.log.descriptors.closeAll(false)
	if n, _ := r.send(); n > 0 {
		t.Errorf("%d bytes were sent from another file of the same name", n)
	}
}

func TestSentFileRefillsTheReserveOfAFullDisk(t *testing.T) {
	t.Parallel()
	var free atomic.Uint64
	free.Store(1 << 30)
	disk := unsyncedDisk()
	disk.Free = func(string) (uint64, error) { return free.Load(), nil }
	r, large := stallReader(t, Config{Disk: disk, KeepFree: 1 << 20}), strings.Repeat("x", sendFrom)
	free.Store(0)
	appendUntilFull(t, r.log, large, true)
	must(t, r.log.Retire(r.file.Last+1))
	if appendUntilFull(t, r.log, large, true) == 0 {
		t.Error("retiring the file has made no room for acks")
	}
}
