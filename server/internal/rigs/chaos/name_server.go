//go:build linux

package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
)

const (
	nameServerHost = "10.77.0.1"
	domain         = ".chaos.test"
)

// How the name server answers. All but the first are response codes of RFC 1035, 4.1.1.
const (
	dnsSilent     int32 = -1
	dnsWorks      int32 = 0
	dnsFails      int32 = 2
	dnsNoSuchName int32 = 3
)

// nameServer runs in the router, and resolves the names of the nodes.
type nameServer struct {
	conn    net.PacketConn
	hosts   sync.Map // from the first label of a name to its four bytes of address
	mode    atomic.Int32
	serving sync.WaitGroup
}

// newNameServer starts a name server, and mounts a resolv.conf that names it. The caller has separated its mounts from the machine's.
func (*network) newNameServer(work string) (*nameServer, error) {
	if err := ip(nil, "address add "+nameServerHost+"/32 dev lo"); err != nil {
		return nil, err
	}
	file := filepath.Join(work, "resolv.conf")
	if err := os.WriteFile(file, []byte("nameserver "+nameServerHost+"\n"), 0o644); err != nil {
		return nil, err
	}
	if err := syscall.Mount(file, "/etc/resolv.conf", "", syscall.MS_BIND, ""); err != nil {
		return nil, fmt.Errorf("mount resolv.conf: %w", err)
	}
	conn, err := net.ListenPacket("udp4", nameServerHost+":53")
	if err != nil {
		return nil, err
	}
	s := &nameServer{conn: conn}
	s.serving.Go(s.serve)
	return s, nil
}

// add registers a node, and returns its host name.
func (s *nameServer) add(n *node) string {
	s.hosts.Store(n.Name, net.ParseIP(n.host).To4())
	return n.Name + domain
}

func (s *nameServer) serve() {
	query := make([]byte, 1500)
	for {
		size, client, err := s.conn.ReadFrom(query)
		if err != nil {
			return
		}
		if response := s.respond(query[:size]); response != nil {
			_, _ = s.conn.WriteTo(response, client) // the resolver asks again
		}
	}
}

// respond returns the response to a query with one question, or nil for none.
func (s *nameServer) respond(query []byte) []byte {
	const headerSize, answerCountAt, typeA = 12, 7, 1
	mode := s.mode.Load()
	name, rest, _ := bytes.Cut(query[min(headerSize, len(query)):], []byte{0})
	if mode == dnsSilent || len(name) == 0 || int(name[0]) >= len(name) || len(rest) < 4 {
		return nil
	}
	header := []byte{query[0], query[1], 0x85, 0x80 | byte(mode), 0, 1, 0, 0, 0, 0, 0, 0} // authoritative, with one question
	response := slices.Concat(header, name, []byte{0}, rest[:4])
	host, known := s.hosts.Load(string(name[1:][:name[0]]))
	if mode != dnsWorks || !known || binary.BigEndian.Uint16(rest) != typeA {
		return response
	}
	response[answerCountAt] = 1
	response = append(response, 0xc0, headerSize, 0, typeA, 0, 1, 0, 0, 0, 0, 0, net.IPv4len) // the question's name, class IN, no TTL
	return append(response, host.(net.IP)...)
}

func (s *nameServer) close() {
	s.conn.Close()
	s.serving.Wait()
}
