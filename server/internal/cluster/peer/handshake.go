package peer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

// Service says what a connection is for.
type Service string

// The services of a node.
const (
	Raft    Service = "raft"    // elections and the log
	Clients Service = "clients" // the relayed clients of one node, multiplexed
	HTTP    Service = "http"    // relayed API and control requests
)

// protocolPrefix and a service make an ALPN name. The number is the version of the exchange of names.
const protocolPrefix = "millrace/1/"

func (s Service) protocol() string { return protocolPrefix + string(s) }

// handshakeTimeout limits TLS and the exchange of names together.
const handshakeTimeout = 5 * time.Second

// The causes of a failed handshake.
var (
	// ErrWrongSecret says that one of the two nodes does not trust the other's first secret.
	ErrWrongSecret = errors.New("wrong secret: the two nodes have different secrets in their --cluster-secret-file")
	// ErrWrongName reports that the node at an address is not the one that the list of peers names.
	ErrWrongName = errors.New("wrong node name")

	errNotANode = errors.New("the other side does not speak Millrace's cluster protocol; check the ports in --cluster-peers")
	errTimeout  = errors.New("the other side did not finish the handshake in time")
	errHungUp   = errors.New("the other side closed the connection during the handshake")
)

// introduce is the dialer's side of the handshake.
func (c *conn) introduce(want string) error {
	name, err := c.authenticate()
	if err != nil {
		return err
	}
	if err := c.writeName(want); err != nil {
		// The acceptor may have refused our certificate and closed. Its alert says so.
		_, alert := c.readName()
		return errors.Join(alert, err)
	}
	if _, err := c.readName(); err != nil {
		return err
	}
	if name != want {
		return fmt.Errorf("%w: the node at this address is %q, not %q; check --cluster-peers and --node-name", ErrWrongName, name, want)
	}
	return c.SetDeadline(time.Time{})
}

// welcome is the acceptor's side of the handshake.
func (c *conn) welcome(self string) (from string, service Service, err error) {
	if from, err = c.authenticate(); err != nil {
		return "", "", err
	}
	wanted, err := c.readName()
	if err != nil {
		return "", "", err
	}
	if err := c.writeName(self); err != nil {
		return "", "", err
	}
	if wanted != self {
		return "", "", fmt.Errorf("%w: node %q expects %q at this address, but this is %q; check --cluster-peers and --node-name",
			ErrWrongName, from, wanted, self)
	}
	service = Service(strings.TrimPrefix(c.tls.ConnectionState().NegotiatedProtocol, protocolPrefix))
	return from, service, c.SetDeadline(time.Time{})
}

// authenticate runs the TLS handshake, and returns the name in the other node's certificate.
func (c *conn) authenticate() (string, error) {
	if err := c.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return "", err
	}
	if err := c.tls.Handshake(); err != nil {
		return "", err
	}
	return c.tls.ConnectionState().PeerCertificates[0].Subject.CommonName, nil
}

func (c *conn) writeName(name string) error {
	_, err := c.tls.Write(append([]byte{byte(len(name))}, name...))
	return err
}

func (c *conn) readName() (string, error) {
	var length [1]byte
	if _, err := io.ReadFull(c.tls, length[:]); err != nil {
		return "", err
	}
	name := make([]byte, length[0])
	_, err := io.ReadFull(c.tls, name)
	return string(name), err
}

// explain turns the error of a handshake into its cause.
func explain(err error) error {
	if isBadCertificateAlert(err) { // a node sends it only if identity.verify fails
		return ErrWrongSecret
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return errNotANode
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errTimeout
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), isReset(err):
		return errHungUp
	}
	return err
}

// isBadCertificateAlert reports whether the peer has refused our certificate. crypto/tls exports no type for an alert that it receives,
// so the text is compared with that of an alert with the same number.
func isBadCertificateAlert(err error) bool {
	const badCertificate tls.AlertError = 42 // RFC 8446, section 6
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error" && op.Err.Error() == badCertificate.Error()
}
