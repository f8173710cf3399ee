//go:build !portable

package peer

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// dropInput makes a socket lose every packet that it is sent, as in a partition.
func dropInput(t *testing.T, c *conn) {
	program := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	var err error
	check(t, c.raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &program)
	}))
	if err != nil {
		lane.Unsupported(t, "cannot filter a socket: %v", err)
	}
}

func TestPartitionEndsAConnectionButBackPressureDoesNot(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the kernel's timers")
	}
	t.Parallel()
	blocked, unread := pair(t, HTTP)
	blockedFailed := flood(blocked)

	failures := make(map[string]<-chan error)
	for _, c := range []struct {
		service Service
		output  string
	}{{Raft, ""}, {Raft, "entry"}, {HTTP, "request"}} {
		dialed, served := pair(t, c.service)
		dropInput(t, served)
		dropInput(t, dialed)
		_, err := dialed.Write([]byte(c.output))
		check(t, err)
		failures[fmt.Sprint(c)] = awaitRead(dialed)
	}
	for name, failed := range failures {
		if err := receive(t, failed); err != errDead && !errors.Is(err, unix.ETIMEDOUT) {
			t.Errorf("%s: got %v, want %v", name, err, errDead)
		}
	}

	// The blocked connection has now waited longer than the others.
	if _, err := io.CopyN(io.Discard, unread, 32<<20); err != nil || len(blockedFailed) > 0 {
		t.Errorf("the blocked connection failed: %v", err)
	}
}
