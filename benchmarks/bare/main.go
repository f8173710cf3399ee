//go:build linux

// Command bare makes the system calls of the workloads tasks, rpc and connect, and little else. Its CPU time is a lower bound for a broker's.
//
//	go build -o bin/bare ./benchmarks/bare
//	millrace bench run apps --only tasks,rpc,connect --against millrace --against bin/bare
//
// It is not a broker: it has one queue, checks nothing, and never reads its file. One goroutine polls all sockets on loopback. After each
// round it writes the persistent messages, syncs them, and writes once to each socket.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
	"unsafe"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"
)

func main() {
	pflag.CommandLine.ParseErrorsAllowlist.UnknownFlags = true // it is started like 'millrace serve'
	data := pflag.String("data", ".", "folder for its file")
	pflag.Parse()
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(time.Millisecond), 0) // as the broker does
	l, err := listen(*data)
	if err != nil {
		log.Fatal(err)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, os.Interrupt, unix.SIGTERM)
	fmt.Printf("bare listening on 127.0.0.1:%d\n", l.port)
	go func() { log.Fatal(l.run()) }()
	<-stop
}

// fileSize is where writes wrap around. The file is filled first, so that no sync writes metadata.
const fileSize = 16 << 20

// loop does the I/O of a responder.
type loop struct {
	responder
	socket, port, poller int
	file                 *os.File
	offset               int64
	buffer               [64 << 10]byte
}

func listen(data string) (l *loop, err error) {
	l = &loop{responder: responder{peers: make(map[int]*peer)}}
	if l.file, err = os.Create(filepath.Join(data, "messages")); err != nil {
		return nil, err
	}
	for at := 0; at < fileSize && err == nil; at += os.Getpagesize() { // larger writes would make pages that are synced as a whole
		_, err = l.file.Write(l.buffer[:os.Getpagesize()])
	}
	var socketErr, pollerErr error
	l.socket, socketErr = unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	l.poller, pollerErr = unix.EpollCreate1(0)
	if err = errors.Join(err, l.file.Sync(), socketErr, pollerErr, unix.SetsockoptInt(l.socket, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		unix.Bind(l.socket, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})); err != nil {
		return nil, err
	}
	address, err := unix.Getsockname(l.socket)
	if err != nil {
		return nil, err
	}
	l.port = address.(*unix.SockaddrInet4).Port
	return l, errors.Join(unix.Listen(l.socket, unix.SOMAXCONN), l.watch(l.socket))
}

func (l *loop) watch(fd int) error {
	return unix.EpollCtl(l.poller, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)})
}

func (l *loop) run() (err error) {
	for events := make([]unix.EpollEvent, 128); err == nil || errors.Is(err, unix.EINTR); {
		var n int
		n, err = unix.EpollWait(l.poller, events, -1)
		for _, event := range events[:max(n, 0)] {
			err = errors.Join(err, l.read(int(event.Fd)))
		}
		err = errors.Join(err, l.write())
	}
	return err
}

func (l *loop) read(fd int) error {
	if fd == l.socket {
		fd, _, err := unix.Accept(fd)
		if err != nil {
			return err
		}
		l.peers[fd] = &peer{fd: fd}
		return l.watch(fd)
	}
	if n := transfer(unix.SYS_RECVFROM, fd, l.buffer[:]); n > 0 {
		return l.handle(l.peers[fd], l.buffer[:n])
	}
	l.forget(l.peers[fd])
	return unix.Close(fd)
}

func (l *loop) write() error {
	l.deliver()
	if len(l.unsynced) > 0 {
		n, err := l.file.WriteAt(l.unsynced, l.offset)
		if err := errors.Join(err, unix.Fdatasync(int(l.file.Fd()))); err != nil {
			return err
		}
		l.offset, l.unsynced = (l.offset+int64(n))%fileSize, l.unsynced[:0]
	}
	for _, p := range l.answered {
		if l.peers[p.fd] == p {
			transfer(unix.SYS_SENDTO, p.fd, p.out)
		}
		p.out = p.out[:0]
	}
	l.answered = l.answered[:0]
	return nil
}

// transfer reads or writes a socket without telling Go's scheduler. It returns -1 after an error.
func transfer(call uintptr, fd int, p []byte) int {
	n, _, _ := unix.RawSyscall6(call, uintptr(fd), uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), 0, 0, 0)
	return int(n)
}
