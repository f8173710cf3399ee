package monitor

import (
	"fmt"
	"math"

	"github.com/millrace-mq/millrace/server/internal/state"
)

// NoLimit is the limit of an Account that has none.
const NoLimit = math.MaxInt64

// Account is a virtual host's use of one kind of memory, in bytes.
type Account struct{ Used, Limit int64 }

// HostMemory is the memory that a virtual host's clients have made the broker allocate.
type HostMemory struct {
	VHost            string
	Objects, Clients Account
}

// MemoryOf returns the accounts of a virtual host.
func MemoryOf(h *state.Host) HostMemory {
	m := HostMemory{VHost: h.Name}
	m.Objects.Used, m.Objects.Limit = h.Memory.Objects.Usage()
	m.Clients.Used, m.Clients.Limit = h.Memory.Clients.Usage()
	return m
}

// Memory returns the accounts of the virtual hosts that pass.
func (m *Monitor) Memory(pass func(vhost string) bool) []HostMemory {
	var all []HostMemory
	for _, h := range m.Hosts(pass) {
		all = append(all, MemoryOf(h))
	}
	return all
}

// An account is reported from nearlyFull percent of its limit on, and is urgent from practicallyFull percent on.
const (
	nearlyFull      = 80
	practicallyFull = 98
)

// fullAccounts finds virtual hosts that are close to a memory limit.
func (m *Monitor) fullAccounts(pass func(string) bool) []Finding {
	var found []Finding
	check := func(vhost string, a Account, limit, users, remedy string) {
		if percent := 100 * float64(a.Used) / float64(max(a.Limit, 1)); percent >= nearlyFull {
			found = append(found, Finding{
				Kind: VHostMemory, Urgent: percent >= practicallyFull, VHost: vhost,
				Text:   fmt.Sprintf("%s use %d of the %d bytes that %s allows", users, a.Used, a.Limit, limit),
				Advice: fmt.Sprintf("%s, raise --memory-limit, or set %s with 'millrace limits set'", remedy, limit),
			})
		}
	}
	for _, h := range m.Memory(pass) {
		check(h.VHost, h.Objects, "max-object-memory", "queues, exchanges, bindings and MQTT state", "delete unused objects")
		check(h.VHost, h.Clients, "max-client-memory", "connections, channels and consumers", "close unused connections")
	}
	return some(found)
}
