package bridge

import (
	"net/netip"
	"strings"
	"testing"
)

func TestHostsAllowWhatIsListed(t *testing.T) {
	for _, c := range []struct {
		list, name, address string
		atCreation, atDial  bool
	}{
		{"", "a.example", "192.0.2.1:5672", true, true},
		{"none", "a.example", "192.0.2.1:5672", false, false},
		{"A.example", "a.EXAMPLE.", "192.0.2.1:5672", true, true},
		{"a.example", "ba.example", "192.0.2.1:5672", false, false},
		{"a.example:5671", "a.example", "192.0.2.1:5672", false, false},
		{"*.example", "a.b.example", "192.0.2.1:5672", true, true},
		{"*.example", "badexample", "192.0.2.1:5672", false, false},
		{"*:5671", "192.0.2.1", "192.0.2.1:5671", true, true},
		{"*:5671", "192.0.2.1", "192.0.2.1:5672", false, false},
		{"192.0.2.0/24", "a.example", "192.0.2.9:1", true, true},
		{"192.0.2.0/24", "a.example", "198.51.100.1:1", true, false},
		{"192.0.2.0/24", "198.51.100.1", "198.51.100.1:1", false, false},
		{"192.0.2.0/24:5672", "::ffff:192.0.2.1", "[::ffff:192.0.2.1]:5672", true, true},
		{"b.example,2001:db8::1", "2001:db8::1", "[2001:db8::1]:1", true, true},
		{"[2001:db8::/32]:5671", "a.example", "[2001:db8::1]:5671", true, true},
		{"[2001:db8::/32]:5671", "a.example", "[2001:db8::1]:5672", false, false},
	} {
		hosts, err := ParseHosts(strings.FieldsFunc(c.list, func(r rune) bool { return r == ',' }))
		if err != nil {
			t.Fatal(err)
		}
		address := netip.MustParseAddrPort(c.address)
		if atCreation, atDial := hosts.mayAllow(c.name, address.Port()), hosts.allows(target{c.name, address}); atCreation != c.atCreation || atDial != c.atDial {
			t.Errorf("%+v: got %v at creation and %v at the dial", c, atCreation, atDial)
		}
	}
}

func TestMalformedHostsAreRefused(t *testing.T) {
	for _, entry := range []string{"", "a.example:0", "a.example:x", "a.example:65536", ":5672", "192.0.2.0/33", "a*.example", "amqp://a.example", "a b"} {
		if _, err := ParseHosts([]string{entry}); err == nil {
			t.Errorf("%q is accepted", entry)
		}
	}
}
