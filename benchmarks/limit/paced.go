package limit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// paced is the least that a broker does for lone messages of 1 KiB, in one thread that knows no protocol. It reads each, writes it to
// a file, passes it on and reads its acknowledgement. After every so many it syncs and confirms.
func paced(ctx context.Context, d time.Duration, to *ring, rate, shared int) (Result, error) {
	r := Result{
		Name: fmt.Sprintf("%d messages a second, %d per sync", rate, shared),
		Note: "one thread reads 1 KiB, writes it to a file, passes it on, reads an ack, syncs and confirms",
	}
	from, into, ends, err := connections()
	if err != nil {
		return r, err
	}
	var others sync.WaitGroup
	defer others.Wait()
	defer ends.close()
	start := time.Now()
	others.Go(func() {
		defer from.far.(*net.TCPConn).CloseWrite()
		for message, due := make([]byte, pacedSize), time.Duration(0); due < d && ctx.Err() == nil; due += time.Second / time.Duration(rate) {
			platform.SleepPrecisely(due - time.Since(start))
			if _, err := from.far.Write(message); err != nil {
				return
			}
		}
	})
	others.Go(func() { _, _ = io.Copy(io.Discard, from.far) })
	others.Go(func() {
		for message := make([]byte, relayBuffer); ; {
			if _, err := into.far.Read(message); err != nil {
				return
			}
			_, _ = into.far.Write(message[:answerSize])
		}
	})
	bytes, cpu, err := passLone([2]net.Conn{from.near, into.near}, to, shared)
	r.Bytes = float64(bytes) / time.Since(start).Seconds()
	r.KiBCPU = float64(cpu.Microseconds()) / (float64(max(bytes, 1)) / pacedSize)
	return r, err
}

const (
	pacedSize  = 1 << 10
	answerSize = 21 // of a basic.ack
)

// passLone is the relay between a publisher and a consumer. It takes their sockets away from Go's poller.
func passLone(peers [2]net.Conn, to *ring, shared int) (bytes int, cpu time.Duration, err error) {
	var sockets [2]*os.File
	var polled [2]unix.PollFd
	for i, peer := range peers {
		raw, err := peer.(*net.TCPConn).SyscallConn()
		fd := -1
		if err == nil {
			_ = raw.Control(func(own uintptr) { fd, _ = unix.Dup(int(own)) })
		}
		if err := errors.Join(err, peer.Close(), unix.SetNonblock(fd, false)); err != nil {
			return 0, 0, err
		}
		sockets[i], polled[i] = os.NewFile(uintptr(fd), "socket"), unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
		defer sockets[i].Close()
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	publisher, consumer, buf, synced, before := sockets[0], sockets[1], make([]byte, relayBuffer), 0, threadCPU()
	for err == nil || errors.Is(err, unix.EINTR) {
		if _, err = unix.Poll(polled[:], -1); err == nil && polled[1].Revents != 0 {
			_, err = consumer.Read(buf)
		}
		if err != nil || polled[0].Revents == 0 {
			continue
		}
		n, end := publisher.Read(buf)
		if end != nil {
			return bytes, threadCPU() - before, nil
		}
		if err = to.write(buf[:n]); err == nil {
			_, err = consumer.Write(buf[:n])
		}
		if bytes += n; err == nil && bytes-synced >= shared*pacedSize {
			if synced, err = bytes, platform.Datasync(to.file); err == nil {
				_, err = publisher.Write(buf[:answerSize])
			}
		}
	}
	return bytes, 0, err
}
