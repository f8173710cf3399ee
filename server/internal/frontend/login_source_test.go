package frontend

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
)

// sender is a connection from an address that has sent some bytes.
type sender struct {
	net.Conn
	from *net.TCPAddr
	sent io.Reader
}

func (s sender) Read(p []byte) (int, error)    { return s.sent.Read(p) }
func (s sender) RemoteAddr() net.Addr          { return s.from }
func (sender) SetReadDeadline(time.Time) error { return nil }

func TestFailedLoginsCountForAClaimedAddressOnlyIfItsProxyIsTrusted(t *testing.T) {
	const named = "PROXY TCP4 198.51.100.7 192.0.2.2 1000 1883\r\n"
	unix := "\r\n\r\n\x00\r\nQUIT\n\x21\x31\x00\xd8" + "198.51.100.7:1" + strings.Repeat("\x00", 216-14)
	for _, test := range []struct {
		from, header string
		listed       bool
		want         string
	}{
		{"192.0.2.1", named, false, "192.0.2.1:9"},
		{"192.0.2.1", named, true, "198.51.100.7:1000"},
		{"127.0.0.1", named, false, "198.51.100.7:1000"},
		{"192.0.2.1", "PROXY UNKNOWN\r\n", true, "192.0.2.1:9"},
		{"127.0.0.1", unix, true, "127.0.0.1:9"},
	} {
		proxied := proxyproto.NewConn(sender{from: &net.TCPAddr{IP: net.ParseIP(test.from), Port: 9}, sent: strings.NewReader(test.header)})
		if got := loginSource(proxied, test.listed); got != test.want {
			t.Errorf("%.30q from %s, listed %v: counted for %s, want %s", test.header, test.from, test.listed, got, test.want)
		}
	}
}
