package protocoltest_test

import (
	"net"
	"syscall"
	"testing"
)

func TestSegmentsFitTheGoClientsReceiveBuffer(t *testing.T) {
	conn, err := net.Dial("tcp", startStreams(t, nil).address())
	equal(t, "dial", err, nil)
	defer conn.Close()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	equal(t, "socket", err, nil)
	equal(t, "control", raw.Control(func(fd uintptr) {
		if size, err := syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG); err != nil || size > 8192 {
			t.Errorf("segments have %d bytes, %v", size, err)
		}
	}), nil)
}
