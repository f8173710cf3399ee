package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// port is a TCP listener that reserves file descriptors for the log and the index. Without those, publishers would block until a
// connection closed. When only the reserve is left, the next connection waits here, and later ones in the kernel.
type port struct {
	net.Listener
	logger *slog.Logger
	closed chan struct{}
	once   sync.Once
	warned time.Time // time of the last warning; owned by the accepting goroutine
}

const (
	portPause     = 50 * time.Millisecond // between checks for a free descriptor
	portWarnEvery = time.Minute           // between warnings
)

func listenOn(cfg net.ListenConfig, network, address string, logger *slog.Logger) (net.Listener, error) {
	l, err := cfg.Listen(context.Background(), network, address)
	if err != nil {
		return nil, err
	}
	return &port{Listener: l, logger: logger, closed: make(chan struct{})}, nil
}

// Accept fails only once the port is closed.
func (p *port) Accept() (net.Conn, error) {
	for {
		conn, err := p.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return nil, err
		case err != nil:
			p.warn(err)
			if !p.pause() {
				return nil, net.ErrClosed
			}
		case p.awaitDescriptors(conn):
			return conn, nil
		default:
			conn.Close()
			return nil, net.ErrClosed
		}
	}
}

// awaitDescriptors returns true when there are descriptors beside the reserve, and false when the port is closed.
func (p *port) awaitDescriptors(conn net.Conn) bool {
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return true // its reader will find that it has ended
	}
	for next := func(fd int) int { return fd }; ; next = lowestFree {
		free := true
		_ = raw.Control(func(fd uintptr) { free = next(int(fd)) < usableDescriptors() })
		if free {
			return true
		}
		p.warn(errors.New("out of file descriptors"))
		if !p.pause() {
			return false
		}
	}
}

// lowestFree returns the number of the next descriptor. At least that many are in use.
func lowestFree(fd int) int {
	free, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return int(^uint(0) >> 1) // none is free
	}
	unix.Close(free)
	return free
}

// usableDescriptors is how many descriptors there may be before connections have to wait.
func usableDescriptors() int {
	usable, _ := descriptorLimits()
	return usable
}

// reserveUsed returns the share of the reserved descriptors that is in use.
func reserveUsed() float64 {
	usable, reserved := descriptorLimits()
	next := lowestFree(unix.Stdin) // the runtime opens it if the process starts without it
	return min(1, float64(max(0, next-usable))/float64(max(1, reserved)))
}

func descriptorLimits() (usable, reserved int) {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil || limit.Cur > 1<<30 {
		return 1 << 30, 0
	}
	reserved = int(min(limit.Cur/8, 32))
	return int(limit.Cur) - reserved, reserved
}

func (p *port) warn(why error) {
	if time.Since(p.warned) > portWarnEvery {
		p.warned = time.Now()
		p.logger.Warn("not accepting connections until others close; raise the open files limit", "address", p.Addr(), "cause", why, "usable", usableDescriptors())
	}
}

// pause returns false if the port is closed.
func (p *port) pause() bool {
	select {
	case <-time.After(portPause):
		return true
	case <-p.closed:
		return false
	}
}

func (p *port) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.Listener.Close()
}
