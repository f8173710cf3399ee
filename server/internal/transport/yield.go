package transport

import (
	"os"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// pollEvent returns an eventfd in Go's network poller, or nil if there was no descriptor for it.
var pollEvent = sync.OnceValue(func() syscall.RawConn {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil
	}
	raw, _ := os.NewFile(uintptr(fd), "poll event").SyscallConn() // fails only for a nil file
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
