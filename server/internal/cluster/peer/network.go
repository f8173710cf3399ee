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
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/transport"
)

// acceptPause follows a failed accept, such as one without file descriptors.
const acceptPause = 100 * time.Millisecond

// Config describes one node's place in the network.
type Config struct {
	// Name is this node's name, and one of Peers.
	Name  string
	Peers []Address
	// Secrets has one or two secrets. The node signs with the first and trusts both.
	Secrets [][]byte
	// Listen is the address of the cluster port. The default is the node's own entry in Peers.
	Listen string
	// AddressFile keeps the last good IP addresses for the next start. It is written only after a successful Dial, and may be empty.
	AddressFile string
	// Logger may be nil.
	Logger *slog.Logger

	resolve func(ctx context.Context, host string) ([]string, error) // tests replace DNS
}

// Network is a node's cluster port and its connections. Its methods may be called from any goroutine.
//
// A connection of the service Raft or Clients batches its reads and writes, has the methods CloseWrite, TryWrite and Flush, and never blocks in Close.
// One of another service is a *transport.TLS directly over a *net.TCPConn. Its certificate is the other node's, never a relayed client's.
type Network struct {
	name     string
	book     AddressBook
	file     addressFile
	resolve  func(ctx context.Context, host string) ([]string, error)
	listener *net.TCPListener
	identity atomic.Pointer[identity]
	lobby    lobby
	failures failures

	closed  context.Context
	cancel  context.CancelFunc
	workers sync.WaitGroup

	mu    sync.Mutex
	conns map[*conn]struct{}
}

// Listen opens the cluster port.
func Listen(config Config) (*Network, error) {
	logger := cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	n := &Network{
		name:     config.Name,
		file:     addressFile{path: config.AddressFile},
		resolve:  config.resolve,
		lobby:    lobby{left: make(chan struct{}, 1)},
		failures: failures{logger: logger, reported: make(map[error]map[string]time.Time)},
		conns:    make(map[*conn]struct{}),
	}
	if n.resolve == nil {
		n.resolve = net.DefaultResolver.LookupHost
	}
	n.book = AddressBook{saved: n.file.load(), hosts: make(map[string]*host)}
	n.book.SetListed(config.Peers)
	own, err := n.book.find(config.Name)
	if err != nil {
		return nil, fmt.Errorf("--node-name: %w", err)
	}
	if err := n.SetSecrets(config.Secrets); err != nil {
		return nil, err
	}
	if config.Listen != "" {
		n.listener, err = listen(config.Listen)
	} else {
		n.listener, err = n.listenAs(own)
	}
	if err != nil {
		return nil, fmt.Errorf("open the cluster port (--cluster-listen sets its address): %w", err)
	}
	if config.Listen == "" && n.isLoopbackByAccident(own.name) {
		logger.Warn("this node's host name resolves to a loopback address, which other machines cannot reach; set --cluster-listen",
			"host", own.name, "address", n.Addr())
	}
	n.closed, n.cancel = context.WithCancel(context.Background())
	n.workers.Go(n.watch)
	return n, nil
}

// isLoopbackByAccident detects an /etc/hosts like Debian's, which gives the machine's own name the address 127.0.1.1.
func (n *Network) isLoopbackByAccident(host string) bool {
	return n.listener.Addr().(*net.TCPAddr).IP.IsLoopback() && net.ParseIP(host) == nil && host != "localhost"
}

func listen(address string) (*net.TCPListener, error) {
	config := net.ListenConfig{KeepAlive: -1}
	config.SetMultipathTCP(false) // an MPTCP socket lacks the options that watchAs sets
	listener, err := config.Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, err
	}
	return listener.(*net.TCPListener), nil
}

// listenAs listens on the node's own entry in the list of peers. If DNS fails or is slow, it uses the address of the last start.
func (n *Network) listenAs(own *host) (*net.TCPListener, error) {
	if saved := n.book.saved[own.name]; saved != "" {
		ctx, cancel := context.WithTimeout(context.Background(), slowLookup)
		defer cancel()
		if _, err := n.resolve(ctx, own.name); err != nil {
			if listener, err := listen(net.JoinHostPort(saved, own.port)); err == nil {
				return listener, nil
			}
		}
	}
	listener, err := listen(own.String())
	if err == nil && !own.literal {
		n.file.set(own.name, ipOf(listener.Addr()))
	}
	return listener, err
}

func ipOf(address net.Addr) string {
	ip, _, _ := net.SplitHostPort(address.String())
	return ip
}

// spawn runs work in a goroutine that Close waits for. It does nothing once the network is closed.
func (n *Network) spawn(work func()) {
	n.mu.Lock() // Close takes the lock between cancelling and waiting
	defer n.mu.Unlock()
	if n.closed.Err() == nil {
		n.workers.Go(work)
	}
}

// AddressBook returns the addresses that Dial uses.
func (n *Network) AddressBook() *AddressBook { return &n.book }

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
	return n.wrap(tcp, transport.Server, n.identity.Load().config(Raft.protocol(), Clients.protocol(), HTTP.protocol()))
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
			n.failures.report("cluster connection refused", ipOf(c.RemoteAddr()), explain(err))
		}
		c.Close()
	} else if h, unknown := n.book.find(from); unknown == nil {
		h.noteSource(ipOf(c.RemoteAddr()))
	}
	return from, service, err == nil
}

// Dial connects to a peer. When it returns, both nodes have proved their names. The context does not affect the connection after that.
// If the peer's last good address refuses and no other accepts, the error matches syscall.ECONNREFUSED, and does not wait for DNS.
func (n *Network) Dial(ctx context.Context, name string, service Service) (net.Conn, error) {
	h, err := n.book.find(name)
	if n.closed.Err() != nil {
		err = net.ErrClosed
	}
	if err != nil {
		return nil, fmt.Errorf("connect to a node: %w", err)
	}
	s := search{network: n, host: h, name: name, service: service, tried: make(map[string]error), results: make(chan attempt)}
	c, err := s.run(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to node %s at %s: %w", name, h, err)
	}
	return c.handOut(service), nil
}

// dial connects to one IP address within a timeout, and then runs the handshake.
func (n *Network) dial(ctx context.Context, name, address string, service Service, timeout time.Duration) (*conn, error) {
	tcp, err := connect(ctx, address, timeout)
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

func connect(ctx context.Context, address string, timeout time.Duration) (*net.TCPConn, error) {
	dialer := net.Dialer{Timeout: timeout, KeepAlive: -1}
	nc, err := dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		return nc.(*net.TCPConn), nil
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
	n.workers.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
