package peer

import (
	"slices"
	"testing"
)

func TestRelayedConnectionsLeaveTheLastDescriptorsAlone(t *testing.T) {
	for used, refused := range map[float64][]Service{0: nil, 0.5: nil, 0.6: {HTTP}} {
		for _, service := range []Service{Raft, Clients, HTTP} {
			if admitted := service.HasDescriptor(func() float64 { return used }); admitted == slices.Contains(refused, service) {
				t.Errorf("service %v with %v of the reserve in use: admitted is %v", service, used, admitted)
			}
		}
	}
}
