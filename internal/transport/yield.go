package transport

import (
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// pollEvent returns an eventfd in Go's network poller, or nil if the system gives none.
var pollEvent = sync.OnceValue(func() syscall.RawConn {
	file, err := platform.EventFile()
	if err != nil {
		return nil
	}
	raw, _ := file.SyscallConn() // fails only for a nil file
	return raw
})

// Yield lets the goroutines run whose sockets have input. runtime.Gosched does not: while all processors have work, Go polls the
// network only every 10 ms. So Yield first waits for an event that comes through the same poller.
func Yield() {
	if event, raised := pollEvent(), false; event != nil {
		_ = event.Read(func(fd uintptr) (done bool) {
			count := [8]byte{1}
			if raised {
				_, _ = unix.Read(int(fd), count[:])
				return true
			}
			_, err := unix.Write(int(fd), count[:])
			raised = true
			return err != nil
		})
	}
	runtime.Gosched()
}
