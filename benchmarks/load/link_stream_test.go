package load

import "testing"

func TestStreamWorkloadsDeliverEachMessageToEachReader(t *testing.T) {
	t.Parallel()
	address, host := startStreamServer(t, smallSegment)
	for _, w := range Streams() {
		w.Messages = 3000
		m := Measurement{Workload: w, Address: address, StreamHost: host}
		results, err := m.Run(t.Context())
		if err != nil {
			t.Fatalf("%s: %v", w.ID, err)
		}
		if r := &results[len(results)-1]; r.Failed() || r.Delivered != uint64(3000*w.Consumers) {
			t.Errorf("%s: %d delivered, %s", w.ID, r.Delivered, r.Trouble())
		}
	}
}
