package peer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/transport"
)

const (
	// resolveTimeout leaves time to ask a second name server.
	resolveTimeout = 8 * time.Second
	// connectTimeout allows one repeated SYN. A new attempt then finds the end of a partition sooner than the kernel's back-off would.
	connectTimeout = 2 * time.Second
	// acceptPause follows a failed accept, such as one without file descriptors.
	acceptPause = 100 * time.Millisecond
)

// Config describes one node's place in the network.
type Config struct {
	// Name is this node's name, and one of Peers.
	Name  string
	Peers []Address
	// Secrets has one or two secrets. The node signs with the first and trusts both.
	Secrets [][]byte
	// Listen is the address of the cluster port. The default is the node's own entry in Peers.
	Listen string
	// Logger may be nil.
	Logger *slog.Logger
}

// Network is a node's cluster port and its connections. Its methods may be called from any goroutine.
//
// A connection of the service Raft batches its reads and writes, has the methods CloseWrite, TryWrite and Flush, and never blocks in Close.
// One of another service is a *transport.TLS directly over a *net.TCPConn. Its certificate is the other node's, never a relayed client's.
type Network struct {
	name     string
	peers    []Address
	listener *net.TCPListener
	identity atomic.Pointer[identity]
	lobby    lobby
	failures failures

	closed   context.Context
	cancel   context.CancelFunc
	watching sync.WaitGroup

	mu    sync.Mutex
	conns map[*conn]struct{}
}

// Listen opens the cluster port.
func Listen(config Config) (*Network, error) {
	logger := cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	n := &Network{
		name:     config.Name,
		peers:    slices.Clone(config.Peers),
		lobby:    lobby{left: make(chan struct{}, 1)},
		failures: failures{logger: logger, reported: make(map[error]map[string]time.Time)},
		conns:    make(map[*conn]struct{}),
	}
	own, err := n.addressOf(config.Name)
	if err != nil {
		return nil, fmt.Errorf("--node-name: %w", err)
	}
	if err := n.SetSecrets(config.Secrets); err != nil {
		return nil, err
	}
	listen := net.ListenConfig{KeepAlive: -1}
	listen.SetMultipathTCP(false) // an MPTCP socket lacks the options that watchAs sets
	listener, err := listen.Listen(context.Background(), "tcp", cmp.Or(config.Listen, own))
	if err != nil {
		return nil, fmt.Errorf("open the cluster port (--cluster-listen sets its address): %w", err)
	}
	n.listener = listener.(*net.TCPListener)
	if host, _, _ := net.SplitHostPort(own); config.Listen == "" && n.isLoopbackByAccident(host) {
		logger.Warn("this node's host name resolves to a loopback address, which other machines cannot reach; set --cluster-listen",
			"host", host, "address", n.Addr())
	}
	n.closed, n.cancel = context.WithCancel(context.Background())
	n.watching.Go(n.watch)
	return n, nil
}

// isLoopbackByAccident detects an /etc/hosts like Debian's, which gives the machine's own name the address 127.0.1.1.
func (n *Network) isLoopbackByAccident(host string) bool {
	return n.listener.Addr().(*net.TCPAddr).IP.IsLoopback() && net.ParseIP(host) == nil && host != "localhost"
}

func (n *Network) addressOf(name string) (string, error) {
	for _, p := range n.peers {
		if p.Name == name {
			return p.HostPort, nil
		}
	}
	return "", fmt.Errorf("%q is not in --cluster-peers, which names %s", name, strings.Join(Names(n.peers), ", "))
}

// Addr returns the address of the cluster port.
func (n *Network) Addr() net.Addr { return n.listener.Addr() }

// SetSecrets replaces the secrets for new connections. Open connections stay open. After an error the old secrets still apply.
func (n *Network) SetSecrets(secrets [][]byte) error {
	id, err := newIdentity(n.name, secrets)
	if err != nil {
		return err
	}
	n.identity.Store(id)
	return nil
}

// Serve calls handle in a new goroutine for each connection from a node that has the secret, even one that is not in Config.Peers. The
// connection belongs to handle, and stays open when it returns. Serve returns after Close, once every call of handle has returned.
func (n *Network) Serve(handle func(from string, service Service, conn net.Conn)) {
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for n.closed.Err() == nil {
		c, err := n.accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			n.failures.report("cannot accept a cluster connection", "", err)
			time.Sleep(acceptPause)
			continue
		}
		n.lobby.enter(c)
		handlers.Go(func() {
			if from, service, ok := n.admit(c); ok {
				handle(from, service, c.handOut(service))
			}
		})
	}
}

func (n *Network) accept() (*conn, error) {
	tcp, err := n.listener.AcceptTCP()
	if err != nil {
		return nil, err
	}
	return n.wrap(tcp, transport.Server, n.identity.Load().config(Raft.protocol(), Client.protocol(), HTTP.protocol()))
}

// admit runs the handshake of an accepted connection, and closes the connection if that fails.
func (n *Network) admit(c *conn) (from string, service Service, ok bool) {
	from, service, err := c.welcome(n.name)
	if !n.lobby.leave(c) {
		err = errTimeout
	}
	if err == nil {
		err = c.watchAs(service)
	}
	if err != nil {
		if n.closed.Err() == nil {
			host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
			n.failures.report("cluster connection refused", host, explain(err))
		}
		c.Close()
	}
	return from, service, err == nil
}

// Dial connects to a peer, whose host name it resolves again each time. When it returns, both nodes have proved their names. The context
// does not affect the connection after that.
func (n *Network) Dial(ctx context.Context, name string, service Service) (net.Conn, error) {
	address, err := n.addressOf(name)
	if err != nil {
		return nil, fmt.Errorf("connect to a node: %w", err)
	}
	c, err := n.dial(ctx, name, address, service)
	if err != nil {
		return nil, fmt.Errorf("connect to node %s at %s: %w", name, address, err)
	}
	return c.handOut(service), nil
}

func (n *Network) dial(ctx context.Context, name, address string, service Service) (*conn, error) {
	if n.closed.Err() != nil {
		return nil, net.ErrClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.closed, cancel)()
	tcp, err := connect(ctx, address)
	if err != nil {
		return nil, err
	}
	c, err := n.wrap(tcp, transport.Client, n.identity.Load().config(service.protocol()))
	if err != nil {
		return nil, err
	}
	keepOpen := context.AfterFunc(ctx, func() { c.Close() })
	if err = c.introduce(name); err == nil {
		err = c.watchAs(service)
	}
	if !keepOpen() {
		return nil, ctx.Err()
	}
	if err != nil {
		c.Close()
		// Callers dial again and again, and may not show each error.
		if err = explain(err); n.closed.Err() == nil {
			n.failures.report("cannot connect to a node", name, err)
		}
		return nil, err
	}
	return c, nil
}

// connect tries each address of a host in turn.
func connect(ctx context.Context, address string) (*net.TCPConn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	resolving, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupHost(resolving, host)
	if err != nil {
		return nil, err
	}
	dialer := net.Dialer{Timeout: connectTimeout, KeepAlive: -1}
	for _, ip := range ips {
		var nc net.Conn
		if nc, err = dialer.DialContext(ctx, "tcp", net.JoinHostPort(ip, port)); err == nil {
			return nc.(*net.TCPConn), nil
		}
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err // Dial names the address
	}
	return nil, err
}

// wrap adds TLS to a socket, and registers the connection. After an error the socket is closed.
func (n *Network) wrap(tcp *net.TCPConn, secure side, config *tls.Config) (*conn, error) {
	raw, err := tcp.SyscallConn()
	if err != nil {
		tcp.Close()
		return nil, err
	}
	c := &conn{network: n, tcp: tcp, raw: raw, tls: secure(tcp, raw, config)}
	c.ready = c.readReady
	n.mu.Lock()
	n.conns[c] = struct{}{}
	n.mu.Unlock()
	if n.closed.Err() != nil { // Close may have missed it
		c.Close()
		return nil, net.ErrClosed
	}
	return c, nil
}

func (n *Network) forget(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}

func (n *Network) connections() []*conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.AppendSeq(make([]*conn, 0, len(n.conns)), maps.Keys(n.conns))
}

// Close closes the cluster port and every connection, dialed or accepted. It may be called more than once.
func (n *Network) Close() error {
	n.cancel()
	err := n.listener.Close()
	for _, c := range n.connections() {
		c.Close()
	}
	n.watching.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
