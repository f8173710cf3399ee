package bucket

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"regexp"
	"time"
)

// stallTimeout ends a request when no byte has moved for this long. A limit on the whole request would fail large objects on slow links.
// Only tests change it.
var stallTimeout = 20 * time.Second

// A transport adds to the library's requests what the library cannot do.
type transport struct {
	connections http.RoundTripper
	keys        keySource
	versioning  *versioning
}

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPut && r.Context().Value(forGoogle{}) != nil {
		keys, err := t.keys.GetWithContext(nil)
		if err != nil {
			return nil, err
		}
		r = googlePut(r, keys, time.Now())
	}
	reply, err := t.connections.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	t.versioning.observe(reply.Header)
	if query := r.URL.Query(); reply.StatusCode == http.StatusOK && (query.Has("list-type") || query.Has("versions")) {
		return checkListing(reply)
	}
	return reply, nil
}

// listingRoot matches the root element of a listing, whose full name differs between stores.
var listingRoot = regexp.MustCompile(`<(\w+:)?List`)

// checkListing refuses a reply that is not a listing. The library would take a proxy's web page for that of an empty bucket.
func checkListing(reply *http.Response) (*http.Response, error) {
	body := bufio.NewReader(reply.Body)
	if start, _ := body.Peek(512); !listingRoot.Match(start) {
		reply.Body.Close()
		return nil, errors.New("the reply is not an S3 listing")
	}
	reply.Body = struct {
		io.Reader
		io.Closer
	}{body, reply.Body}
	return reply, nil
}

// newConnections trusts the system's CAs if authorities is nil.
func newConnections(timeout time.Duration, authorities *x509.CertPool) *http.Transport {
	dialer := net.Dialer{Timeout: timeout / 2}
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		TLSClientConfig:     &tls.Config{RootCAs: authorities},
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
