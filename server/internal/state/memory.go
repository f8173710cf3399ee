package state

import (
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/budget"
)

// poolPercent is the part of the memory limit that each of the two pools gets. The rest is for the index, the log's buffers and the HTTP
// API.
const poolPercent = 40

// minPoolBytes keeps a broker usable whose memory limit is set very low, as operators do to stop publishers.
const minPoolBytes = 32 << 20

// Memory counts what the clients of a virtual host make the broker allocate. There are two accounts, so that clients can still connect and
// delete objects when there are too many of those.
type Memory struct {
	// Objects counts what outlasts a connection: queues, exchanges, bindings, policies, MQTT sessions, subscriptions and retained messages.
	Objects *budget.Account
	// Clients counts what ends with a connection: the connection itself, channels, consumers, transactions and unfinished messages.
	Clients *budget.Account
}

// pools is the memory that all virtual hosts share.
type pools struct{ objects, clients *budget.Pool }

// newPools returns pools that read the limit from cfg each time, because a promotion replaces it.
func newPools(cfg *Config) pools {
	size := func() int64 {
		if cfg.MemoryLimit == nil || cfg.MemoryLimit() == 0 {
			return 0
		}
		return max(cfg.MemoryLimit()/100*poolPercent, minPoolBytes)
	}
	return pools{budget.NewPool(string(access.MaxObjectMemory), size), budget.NewPool(string(access.MaxClientMemory), size)}
}

// openMemory opens the accounts of a new virtual host.
func (s *State) openMemory(vhost string) Memory {
	open := func(pool *budget.Pool, limit access.Limit) *budget.Account {
		return pool.Open("vhost '"+vhost+"'", func() (int64, bool) {
			bytes, limited := s.Control.State().VHostLimit(vhost, limit)
			return bytes, limited || bytes < 0
		})
	}
	return Memory{open(s.pools.objects, access.MaxObjectMemory), open(s.pools.clients, access.MaxClientMemory)}
}

func (m Memory) close() {
	m.Objects.Close()
	m.Clients.Close()
}
