package wal

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// sendfile gives a socket the cached pages of a file. The socket keeps them until its peer has read them, which may be after the lease,
// the Log and even the process have ended. If the file were reused meanwhile, the peer would get other clients' messages. So a file is
// marked before its first byte is sent, and a marked file is only ever unlinked or replaced.

const (
	// sentMark is a mode bit that has no other meaning for a file on Linux. It follows the file through renames and restarts. It needs no
	// sync, because no socket survives a power cut.
	sentMark = fs.ModeSticky
	// sendFrom is the size of a body from which a system call costs less than a copy.
	sendFrom = 16 << 10
	// A new file costs more than a reused one. So the first 1/sendShare of a file's size is copied: a reader that keeps up, or looks at a few
	// records, marks no file. The active segment is always copied: its bytes are in the CPU cache, so that is cheaper.
	sendShare = 32
	// sumFrom is the size of a body from which one pass for two checksums pays.
	sumFrom = 4 << 10
	// staysCached is how long pages that were just read are assumed to stay in memory.
	staysCached = 10 * time.Millisecond
)

// mayOverwrite reports whether neither a copy of the log nor a socket can share a file's bytes.
func mayOverwrite(info os.FileInfo) bool { return !hasOtherNames(info) && !wasSent(info) }

func wasSent(info os.FileInfo) bool { return info.Mode()&sentMark != 0 }

// Body describes the verified body of a publish, for sending it. It is valid until its view's Release. The zero value describes none.
type Body struct {
	Size int
	CRC  uint32 // with the IEEE polynomial

	file     *segmentFile // nil if the body must be copied
	at       int64
	verified time.Time
}

// InFile reports whether the body should be sent with [View.SendFile].
func (b Body) InFile() bool { return b.file != nil }

// sender is a view's state during RecordToSend.
type sender struct {
	sending bool
	body    Body
}

// RecordToSend is [View.Record]. If it verifies a large publish in a segment, it also describes the body.
func (v *View) RecordToSend(lsn segment.LSN) (segment.Record, Body, error) {
	v.sending = v.log != nil
	defer func() { v.sender = sender{} }() // also after a fault
	record, err := v.Record(lsn)
	return record, v.body, err
}

// verify reports whether the record at an offset of a segment matches its checksum.
func (v *View) verify(record segment.Record, s *segmentFile, at int64) bool {
	if !v.sending || len(record) < sumFrom {
		return record.Valid()
	}
	p, _ := record.Publish() // it checks all lengths, and finds no body in other records
	size := len(p.Body)
	sum, valid := record.ValidWithIEEE(size)
	if !valid {
		return false
	}
	v.body = Body{Size: size, CRC: sum}
	if platform.HasSendFile && size >= sendFrom && s.sealed() && s.buffered.to.Load() == 0 && s.replayed.Add(int64(size)) > s.size/sendShare {
		v.body.file, v.body.at, v.body.verified = s, at+int64(len(record)-size), time.Now()
	}
	return true
}

// SendFile passes a body from an offset on to a non-blocking socket, and returns how many bytes the socket has taken. If it sends none
// and the error is not EAGAIN, the caller must write the rest from the record. No descriptor is held between calls.
func (v *View) SendFile(socket uintptr, b Body, from int) (n int, err error) {
	if !b.InFile() {
		return 0, errors.ErrUnsupported
	}
	file := v.descriptorOf(b.file)
	if file == nil {
		return 0, errors.ErrUnsupported
	}
	file.marking.Do(func() { file.marked = markSent(file.File) })
	if file.marked == nil || !b.file.mapping.Maps(file.marked) { // only the mapped file was verified
		return 0, errors.ErrUnsupported
	}
	at := b.at + int64(from)
	cached := time.Since(b.verified) < staysCached || b.file.pages(at, b.at+int64(b.Size)).cached() // a slow client may keep it waiting
	if closed := file.raw.Control(func(fd uintptr) { n, err = platform.SendFile(socket, fd, at, b.Size-from, cached) }); closed != nil {
		return 0, closed
	}
	return n, err
}

// markSent marks a file and describes it. It returns nil if the file cannot be marked.
func markSent(file *os.File) os.FileInfo {
	info, err := file.Stat()
	if err == nil && !wasSent(info) && file.Chmod(info.Mode()|sentMark) == nil {
		info, err = file.Stat() // some file systems ignore modes
	}
	if err != nil || !wasSent(info) {
		return nil
	}
	return info
}
