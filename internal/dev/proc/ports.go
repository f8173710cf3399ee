package proc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Linux assigns ports from 32768 up to outgoing connections and to listeners on port 0, and the scripts in internal/dev/clients use those
// from 20000 up. A lower port stays free while its process restarts. The range also avoids the brokers' default ports, such as 15672: a
// broker may open those without a reservation, and the tests of the guides refuse them.
const firstPort, portCount = 16000, 4000

// Ports is a set of reserved TCP ports. No other user of this package gets them, even while nothing listens on them. A reservation is a
// UDP socket with the same number, so it applies to all processes and ends with this one. The zero value is an empty set.
type Ports struct{ reservations []io.Closer }

// Reserve adds count ports that are free on host, and returns them.
func (p *Ports) Reserve(host string, count int) (ports []int, err error) {
	for range 200 {
		port := firstPort + rand.IntN(portCount)
		var reservation, listener io.Closer
		if reservation, err = net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", port)); err != nil {
			continue
		}
		p.reservations = append(p.reservations, reservation)
		if listener, err = net.Listen("tcp", fmt.Sprint(host, ":", port)); err != nil {
			continue
		}
		_ = listener.Close()
		if ports = append(ports, port); len(ports) == count {
			return ports, nil
		}
	}
	return nil, errors.Join(fmt.Errorf("found no %d free ports on %s", count, host), err)
}

// Assign reserves a port for each of the addresses, and sets them to host:port. In a portable build every loopback host is 127.0.0.1,
// because macOS has no other.
func (p *Ports) Assign(host string, addresses ...*string) error {
	if platform.Portable && net.ParseIP(host).IsLoopback() {
		host = "127.0.0.1"
	}
	ports, err := p.Reserve(host, len(addresses))
	for i, port := range ports {
		*addresses[i] = fmt.Sprint(host, ":", port)
	}
	return err
}

// Release ends all reservations.
func (p *Ports) Release() {
	for _, reservation := range p.reservations {
		_ = reservation.Close()
	}
	p.reservations = nil
}

// startTimeout is long because RabbitMQ starts slowly on a busy machine.
const startTimeout = 4 * time.Minute

// AwaitPort waits until the process accepts connections at address.
func (p *Process) AwaitPort(ctx context.Context, address string) error {
	return await(ctx, startTimeout, []*Process{p}, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// AwaitAMQP waits until the process answers the protocol header of AMQP 0-9-1 at address.
func (p *Process) AwaitAMQP(ctx context.Context, address string) error {
	return await(ctx, startTimeout, []*Process{p}, func() error {
		conn, err := net.DialTimeout("tcp", address, time.Second)
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		if _, err := io.WriteString(conn, "AMQP\x00\x00\x09\x01"); err != nil {
			return err
		}
		_, err = conn.Read(make([]byte, 4096)) // connection.start
		return err
	})
}
