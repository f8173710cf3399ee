package peer

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// DefaultPort is the cluster port of an entry that names none.
const DefaultPort = "5680"

// Address is one entry of the list of peers.
type Address struct {
	Name     string
	HostPort string
}

var nameSyntax = regexp.MustCompile(`^[\w.:%-]+$`)

// validName accepts host names, IP addresses and node names. Their length fits in a byte. A count in the pattern would add a millisecond to
// the start of every command.
func validName(name string) bool { return len(name) <= 253 && nameSyntax.MatchString(name) }

// ParseList reads entries of the form [NAME=]HOST[:PORT], separated by commas or spaces. The name defaults to the host.
func ParseList(list string) ([]Address, error) {
	var peers []Address
	for entry := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		address, err := parseAddress(entry)
		if err != nil {
			return nil, fmt.Errorf("peer %q: %w", entry, err)
		}
		for _, other := range peers {
			if other.Name == address.Name {
				return nil, fmt.Errorf("two peers are named %q; give each its own host, or write NAME=HOST:PORT", address.Name)
			}
			if strings.EqualFold(other.HostPort, address.HostPort) {
				return nil, fmt.Errorf("peers %q and %q have the same address, %s", other.Name, address.Name, address.HostPort)
			}
		}
		peers = append(peers, address)
	}
	if len(peers) == 0 {
		return nil, errors.New("the list of peers is empty")
	}
	return peers, nil
}

func parseAddress(entry string) (Address, error) {
	name, hostPort, named := strings.Cut(entry, "=")
	if !named {
		hostPort = entry
	}
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		host, port = strings.TrimSuffix(strings.TrimPrefix(hostPort, "["), "]"), DefaultPort
	}
	ip, err := netip.ParseAddr(host)
	if !validName(host) || err != nil && strings.Contains(host, ":") || strings.Contains(port, "/") {
		return Address{}, errors.New("expected HOST, HOST:PORT or NAME=HOST:PORT")
	}
	if ip.IsUnspecified() {
		return Address{}, errors.New("other nodes cannot connect to this address; it belongs in --cluster-listen")
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 {
		return Address{}, errors.New("the port must be a number from 1 to 65535")
	}
	if !named {
		name = host
	}
	if !validName(name) {
		return Address{}, errors.New("a name consists of letters, digits, dots, hyphens and underscores")
	}
	return Address{Name: name, HostPort: net.JoinHostPort(host, strconv.FormatUint(number, 10))}, nil
}

// Names returns the names of the peers.
func Names(peers []Address) (names []string) {
	for _, p := range peers {
		names = append(names, p.Name)
	}
	return names
}
