package bucket

import (
	"context"
	"net"
	"net/http"
	"time"
)

// stallTimeout ends a request when no byte has moved for this long. A limit on the whole request would fail large objects on slow links.
// Only tests change it.
var stallTimeout = 20 * time.Second

func newTransport(timeout time.Duration) *http.Transport {
	dialer := net.Dialer{Timeout: timeout / 2}
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DisableCompression:  true,
		MaxIdleConnsPerHost: 16,
		IdleConnTimeout:     timeout * 3 / 4,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return watchedConn{conn, timeout}, nil
		},
	}
}

// A watchedConn times out when both directions stall. Writes also extend the read deadline, because HTTP awaits the reply during an upload.
type watchedConn struct {
	net.Conn
	timeout time.Duration
}

func (c watchedConn) Read(p []byte) (int, error) {
	c.SetDeadline(time.Now().Add(c.timeout))
	return c.Conn.Read(p)
}

func (c watchedConn) Write(p []byte) (int, error) {
	c.SetDeadline(time.Now().Add(c.timeout))
	return c.Conn.Write(p)
}
