package e2e_test

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// More clients connect than there are file descriptors. Connected clients keep
// working, and waiting ones are accepted as others leave.
func TestConnectionsLeaveDescriptorsToTheLog(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	const limit = 64
	b := startRedirected(t, fmt.Sprint("ulimit -n ", limit), "--segment-size", "1MiB", "--retain-bytes", "0")
	c := b.Connect(t)
	c.ConfirmMode()
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	address, err := url.Parse(b.URL)
	check(t, err)
	var crowd []net.Conn
	leave := func() {
		for _, conn := range crowd {
			conn.Close()
		}
	}
	defer leave()
	for range 2 * limit {
		conn, err := net.Dial("tcp", address.Host)
		check(t, err)
		crowd = append(crowd, conn)
	}
	brokertest.Eventually(t, "a broker that accepts no more", func() bool { return strings.Contains(b.Stderr.String(), "not accepting connections") })
	for range 10 {
		c.SendConfirmed("", q, brokertest.Persistent(strings.Repeat("x", 1<<20))) // each needs another file
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", b.PID()))
		check(t, err)
		if len(open) >= limit {
			t.Errorf("%d descriptors of %d are in use", len(open), limit)
		}
	}
	leave()
	b.Connect(t).Conn.Close()
	if text := b.Stderr.String(); strings.Count(text, "not accepting connections") != 1 || strings.Contains(text, "too many open files") {
		t.Errorf("the log has\n%s", text)
	}
}
