package role

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
)

// addressFile is the name of peer.Config.AddressFile in the data folder.
const addressFile = "peer-addresses"

// openNetwork opens the cluster port, and creates the roster.
func (m *member) openNetwork(secrets [][]byte) (err error) {
	m.network, err = peer.Listen(peer.Config{
		Name: m.cfg.Name, Peers: m.cfg.Peers, Secrets: secrets, Listen: m.cfg.Listen,
		AddressFile: filepath.Join(m.node.data, addressFile), Logger: m.node.logger,
	})
	if err == nil {
		m.roster = cluster.NewRoster(peer.Names(m.cfg.Peers), m.network.AddressBook())
	}
	return err
}

func (m *member) SetPeers(peers []peer.Address) error {
	book := m.network.AddressBook()
	own := peer.Address{Name: m.cfg.Name, HostPort: book.Address(m.cfg.Name)}
	if !slices.Contains(peers, own) {
		return fmt.Errorf("--cluster-peers must keep this node's entry %s=%s until a restart", own.Name, own.HostPort)
	}
	book.SetListed(peers)
	m.roster.SetListed(peer.Names(peers))
	return nil
}

// watchRoster tells the directory of the nodes that come and go.
func (m *member) watchRoster() {
	for {
		names, changed := m.roster.Watch()
		m.directory.SetPeers(m.withoutSelf(names))
		if !chans.Await(m.running, changed) {
			return
		}
	}
}

// nodesUp returns the nodes that the cluster's status shows as up. Code that must not wait for a failed node asks here, and keeps no
// timeout of its own for that.
func (m *member) nodesUp() (names []string) {
	for _, node := range m.groups.Status().Members {
		if node.Up {
			names = append(names, node.Name)
		}
	}
	return names
}

func (m *member) withoutSelf(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == m.cfg.Name })
}
