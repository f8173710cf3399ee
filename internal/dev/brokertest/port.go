package brokertest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
)

// Linux assigns ports from 32768 up to outgoing connections and to listeners on port 0. A port below that range
// cannot be taken by a parallel test between FreePort and the start of the process that is to use it.
const firstPort, portCount = 20000, 12000

var (
	portOffset = rand.IntN(portCount) // keeps test processes apart
	portsTried atomic.Int64
)

// FreePort returns a loopback port that is not in use. Successive calls return different ports.
func FreePort(t testing.TB) int {
	t.Helper()
	var err error
	for range 100 {
		port := firstPort + (portOffset+int(portsTried.Add(1)))%portCount
		var listener net.Listener
		if listener, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			_ = listener.Close()
			return port
		}
	}
	t.Fatalf("no free port: %v", err)
	return 0
}

// Reserved ports lie below those of FreePort, and below RabbitMQ's usual ones.
const firstReservedPort, reservedPortCount = 12400, 3200

// reserveAddress returns an address on host that no other test gets until this one ends, even while nothing listens on it. The
// reservation is a socket in Linux's abstract namespace, so it holds for all test processes and ends with this one.
func reserveAddress(t testing.TB, host string) string {
	t.Helper()
	var err error
	for range 200 {
		port := firstReservedPort + rand.IntN(reservedPortCount)
		var reservation, listener net.Listener
		if reservation, err = net.Listen("unix", fmt.Sprint("@millrace-test-port-", port)); err != nil {
			continue
		}
		address := fmt.Sprint(host, ":", port)
		if listener, err = net.Listen("tcp", address); err != nil {
			_ = reservation.Close()
			continue
		}
		_ = listener.Close()
		t.Cleanup(func() { _ = reservation.Close() })
		return address
	}
	t.Fatalf("no free port: %v", err)
	return ""
}
