package role

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
)

func TestRelayedConnectionsLeaveTheLastDescriptorsAlone(t *testing.T) {
	for used, refused := range map[float64][]peer.Service{0: nil, 0.5: {peer.Client}, 0.6: {peer.Client, peer.HTTP}} {
		m := member{node: &Node{ports: Ports{ReserveUsed: func() float64 { return used }}}}
		for _, service := range []peer.Service{peer.Raft, peer.Clients, peer.Client, peer.HTTP} {
			if admitted := m.hasDescriptorFor(service); admitted == slices.Contains(refused, service) {
				t.Errorf("service %v with %v of the reserve in use: admitted is %v", service, used, admitted)
			}
		}
	}
}
