package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// readSize is the read buffer of a connection, which grows to what a frame needs.
const readSize = 64 << 10

// Dial connects to the first of the alternatives that lets the link log in with AMQP 0-9-1, and returns which one that is. The
// connection ends with ctx, or with the attempt.
func (a *Attempt) Dial(ctx context.Context, side Side, uris []spec.URI) (conn *client.Conn, uri spec.URI, err error) {
	conn, err = tryEach(ctx, uris, func(u spec.URI) (*client.Conn, error) {
		uri = u
		return a.DialOne(ctx, side, u)
	})
	return conn, uri, err
}

// DialOne is Dial for one of the alternatives.
func (a *Attempt) DialOne(ctx context.Context, side Side, u spec.URI) (*client.Conn, error) {
	address := client.Address{Host: "this broker", User: u.User, Password: u.Password, VHost: u.VHost}
	config := client.Config{Product: "Millrace", Name: a.job.Key.String(), ReadSize: readSize, FrameMax: u.FrameMax}
	if !u.IsLocal() {
		address.Host, config.Heartbeat = u.Address(), (u.Heartbeat + time.Second - 1).Truncate(time.Second)
		config.External = len(u.Mechanisms) > 0 && u.Mechanisms[0] == spec.External
	}
	conn, err := client.DialWith(ctx, address, config, func(ctx context.Context, _ client.Address) (net.Conn, error) {
		return a.Connect(ctx, side, u)
	})
	if err == nil && side == Destination {
		a.destinationStamps.Store(conn.Stamps())
		a.destinationLinks.Store(conn.Replays())
	}
	return conn, err
}

// tryEach calls open for one alternative after the other, until it succeeds. Its error has the causes of all.
func tryEach[T any](ctx context.Context, uris []spec.URI, open func(spec.URI) (T, error)) (opened T, err error) {
	var all error
	for _, u := range uris {
		if opened, err = open(u); err == nil || ctx.Err() != nil {
			return opened, err
		}
		if all == nil {
			all = err
		} else {
			all = fmt.Errorf("%w; %w", all, err)
		}
	}
	return opened, all
}

// Connect opens a connection, with TLS if the URI asks for it, and sends nothing. ctx limits only the call; the connection is closed when
// the attempt ends. At this broker the link is logged in as its owner whatever it presents, unless the URI has credentials.
func (a *Attempt) Connect(ctx context.Context, side Side, u spec.URI) (nc net.Conn, err error) {
	remote := a.remoteHost(u)
	var deliveries *frontend.Deliveries
	if u.IsLocal() {
		nc, deliveries, err = a.connectInside(side, u, remote)
	} else {
		a.outside.Store(true)
		nc, err = a.connectOutside(ctx, side, u)
	}
	if err != nil {
		return nil, err
	}
	a.job.connected(side, u)
	if side == Destination {
		a.localDestination.Store(u.IsLocal() && remote == nil)
	}
	return &attemptConn{Conn: nc, deliveries: deliveries, release: context.AfterFunc(a.lasting, func() { hangUp(nc) })}, nil
}

// attemptConn is a connection that its attempt closes, unless the link does.
type attemptConn struct {
	net.Conn
	deliveries *frontend.Deliveries // nil for another broker
	release    func() bool
}

// Follow implements [forward.Follower].
func (c *attemptConn) Follow() func(tag uint64) erasure.Stored {
	if c.deliveries == nil {
		return nil
	}
	return c.deliveries.Follow()
}

// Close implements net.Conn.
func (c *attemptConn) Close() error {
	c.release()
	return hangUp(c.Conn)
}

// hangUp closes a connection below TLS, whose farewell would wait for a peer that does not read.
func hangUp(nc net.Conn) error {
	if secure, ok := nc.(interface{ NetConn() net.Conn }); ok {
		nc = secure.NetConn()
	}
	return nc.Close()
}

// remoteHost returns the virtual host of a local URI if it is in another raft group, or nil. That group is another broker with a log of
// its own, so a message takes the same precautions as on the way to another cluster.
func (a *Attempt) remoteHost(u spec.URI) *frontend.RemoteHost {
	place, _ := a.supervisor.cfg.Broker.Access().Locate(u.VHost)
	if !u.IsLocal() || !place.Remote() {
		return nil
	}
	remote := &frontend.RemoteHost{Group: place.Group(), Name: place.Host.Name}
	if !u.HasCredentials {
		remote.Owner = new(a.job.Owner)
	}
	return remote
}

func (a *Attempt) connectInside(side Side, u spec.URI, remote *frontend.RemoteHost) (net.Conn, *frontend.Deliveries, error) {
	s := a.supervisor
	inside := &frontend.Inside{
		Name:     fmt.Sprintf("%s, %s #%d", a.job.Key, side, s.connections.Add(1)),
		Loopback: a.mayUseLoopback(u),
		Remote:   remote,
	}
	if u.MQTT {
		inside.MQTTHost = u.VHost
	}
	if !u.HasCredentials {
		place, _ := s.cfg.Broker.Access().Locate(u.VHost)
		login, err := s.cfg.Broker.Control().OwnerLogin(a.job.Owner, place.Host.Name, time.Now())
		if err != nil {
			return nil, nil, err
		}
		inside.Login = &login
	}
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, nil, err
	}
	inside.UnixConn = theirs
	s.cfg.Serve(inside)
	if remote != nil {
		return &groupConn{Conn: ours, group: remote.Group}, &inside.Deliveries, nil
	}
	return ours, &inside.Deliveries, nil
}

// groupConn is a connection to another raft group. The node closes it without an answer if it reaches no leader of that group.
type groupConn struct {
	net.Conn
	group    int
	answered bool
}

// Read implements net.Conn.
func (c *groupConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.answered = c.answered || n > 0; !c.answered && (err == io.EOF || errors.Is(err, syscall.ECONNRESET)) {
		err = fmt.Errorf("no leader is available for group %d; see 'millrace cluster status'", c.group)
	}
	return n, err
}

// socketPair returns two connected sockets. Unlike net.Pipe they have buffers, without which both ends could wait in a write.
func socketPair() (a, b *net.UnixConn, err error) {
	fds, err := platform.SocketPair()
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	var ends []*net.UnixConn
	for _, fd := range fds {
		f := os.NewFile(uintptr(fd), "bridge")
		nc, failed := net.FileConn(f)
		f.Close()
		if failed == nil {
			ends = append(ends, nc.(*net.UnixConn))
		}
		err = cmp.Or(err, failed)
	}
	if err == nil {
		return ends[0], ends[1], nil
	}
	for _, end := range ends {
		end.Close()
	}
	return nil, nil, err
}

// connectOutside resolves the host itself, so that the address that it checks is the one that it dials.
func (a *Attempt) connectOutside(ctx context.Context, side Side, u spec.URI) (net.Conn, error) {
	if err := a.supervisor.CheckHosts(u); err != nil {
		return nil, err
	}
	if u.NamesFiles() && !a.owner.MayAdminister() {
		return nil, errors.New("only an administrator's bridge may use certificate files")
	}
	secure, err := tlsConfig(u.TLS)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, u.ConnectionTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", u.Host)
	if err != nil {
		return nil, err
	}
	var refused, failed error
	for i, ip := range ips {
		t := target{u.Host, netip.AddrPortFrom(ip.Unmap(), uint16(u.Port))}
		if refused = a.admit(side, u, t); refused != nil {
			continue
		}
		deadline, _ := ctx.Deadline()
		share, cancel := context.WithTimeout(ctx, time.Until(deadline)/time.Duration(len(ips)-i))
		nc, err := client.Connect(share, client.Address{Host: t.address.String(), TLS: secure})
		cancel()
		if err == nil {
			return nc, nil
		}
		failed = cmp.Or(failed, err)
	}
	return nil, cmp.Or(failed, refused)
}

// admit refuses an address that the link may not dial, or else notes it for the next change of the allowed hosts.
func (a *Attempt) admit(side Side, u spec.URI, t target) error {
	if ip := t.address.Addr(); (ip.IsLoopback() || ip.IsUnspecified()) && !a.mayUseLoopback(u) {
		return errors.New("only an administrator's bridge may log in on this machine without credentials, or as a user who is limited to localhost")
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.supervisor.hosts.Load().allows(t) {
		return hostRefused(t.address.String())
	}
	a.mu.dialled[side] = t
	return nil
}

// mayUseLoopback reports whether a login may count as one from this machine. The password of guest is no secret, and only the address
// protects that user, here and at any other broker on the machine. A bridge must not lend that address to a user who is elsewhere.
func (a *Attempt) mayUseLoopback(u spec.URI) bool {
	if a.owner.MayAdminister() {
		return true
	}
	protected := append(a.supervisor.cfg.Broker.Control().LoopbackUsers(), access.DefaultLoopbackUsers()...)
	return u.HasCredentials && u.User != "" && !slices.Contains(u.Mechanisms, spec.Anonymous) &&
		(u.User == a.owner.Name || !slices.Contains(protected, u.User))
}

// CheckHosts refuses URIs whose hosts bridges may not dial. It resolves no name, so a name may still be refused when it is dialled.
func (s *Supervisor) CheckHosts(uris ...spec.URI) error {
	for _, u := range uris {
		if !u.IsLocal() && !s.hosts.Load().mayAllow(u.Host, uint16(u.Port)) {
			return hostRefused(u.Address())
		}
	}
	return nil
}
