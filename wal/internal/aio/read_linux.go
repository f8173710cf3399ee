//go:build !portable

package aio

import (
	"cmp"
	"errors"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// request and event are the kernel's struct iocb and struct io_event. Opcode 0 is a read.
type request struct {
	data           uint64 // returned in the event
	_              uint64
	_              [2]uint16
	fd             uint32
	address, bytes uint64
	offset         int64
	_              [2]uint64
}

type event struct {
	data   uint64
	_      uint64
	result int64
	_      int64
}

// queue is a kernel I/O context. It lasts as long as the process, because destroying one takes tens of milliseconds.
type queue struct {
	mu       sync.Mutex
	context  uintptr        // 0 until its first use
	current  *Read          // in flight, or nil
	pinner   runtime.Pinner // of its memory
	requests [MaxParts]request
	pointers [MaxParts]*request
	events   [MaxParts]event
}

// The number of queues bounds the reads in flight and the open files.
var (
	queues [4]queue
	turn   atomic.Uint32
)

// Read is a read of several parts. It may be started again after Wait.
type Read struct {
	queue *queue
	// Guarded by the queue's lock.
	started int
	err     error
}

// Start begins to read the parts. Their memory must not be reused before Wait returns. The caller may wait late or never: the next
// user of the queue finishes the read.
func (r *Read) Start(parts []Part) {
	q := &queues[turn.Add(1)%uint32(len(queues))]
	q.mu.Lock()
	defer q.mu.Unlock()
	q.finish()
	*r = Read{queue: q}
	if q.context == 0 {
		if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, MaxParts, uintptr(unsafe.Pointer(&q.context)), 0); errno != 0 {
			r.err = errors.ErrUnsupported
			return
		}
	}
	q.current = r
	for _, p := range parts {
		q.pinner.Pin(&p.Into[0])
	}
	for n := 0; r.started < len(parts) && r.err == nil; r.started += n {
		n, r.err = q.submit(parts[r.started:])
	}
}

// Wait waits for all parts. The error is EINVAL if they are not aligned, and matches [errors.ErrUnsupported] if the system gives no I/O
// context.
func (r *Read) Wait() error {
	q := r.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.current == r {
		q.finish()
	}
	return r.err
}

// finish waits for the current read, if there is one.
func (q *queue) finish() {
	if r := q.current; r != nil {
		r.err, q.current = cmp.Or(q.await(uintptr(r.started)), r.err), nil
		q.pinner.Unpin()
	}
}

// submit starts to read the first parts, which are in one file. The kernel copies the requests, and keeps the file open for them.
func (q *queue) submit(parts []Part) (n int, err error) {
	fd, err := unix.Open(parts[0].Path, unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	for ; n < len(parts) && parts[n].Path == parts[0].Path; n++ {
		address, bytes := uint64(uintptr(unsafe.Pointer(&parts[n].Into[0]))), uint64(len(parts[n].Into))
		q.requests[n] = request{data: bytes, fd: uint32(fd), address: address, bytes: bytes, offset: parts[n].Offset}
		q.pointers[n] = &q.requests[n]
	}
	started, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, q.context, uintptr(n), uintptr(unsafe.Pointer(&q.pointers)))
	if errno != 0 || started == 0 {
		return 0, cmp.Or(errno, unix.EAGAIN)
	}
	return int(started), nil
}

// await returns when the kernel has finished with the memory of the pending requests.
func (q *queue) await(pending uintptr) (err error) {
	for pending > 0 {
		n, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, q.context, pending, pending, uintptr(unsafe.Pointer(&q.events)), 0, 0)
		if errno == unix.EINTR {
			continue
		}
		if errno != 0 {
			_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, q.context, 0, 0) // it waits for them too
			q.context = 0
			return errno
		}
		for _, e := range q.events[:n] {
			if e.result < 0 {
				err = unix.Errno(-e.result)
			} else if uint64(e.result) < e.data {
				err = io.ErrUnexpectedEOF
			}
		}
		pending -= n
	}
	return err
}
