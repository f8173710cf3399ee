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
