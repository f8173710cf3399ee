package contender

import (
	"bufio"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/control"
)

// Serial is the work of a Millrace broker that only one CPU at a time can do. The times include any wait for a CPU.
type Serial struct {
	Append  time.Duration `json:"append_ns"`  // for which the append lock was held
	State   time.Duration `json:"state_ns"`   // for which state locks were held
	Confirm time.Duration `json:"confirm_ns"` // that the syncer spent on confirms
	Waited  time.Duration `json:"waited_ns"`  // for both locks, by all goroutines together

	RaftSteps uint64 `json:"raft_steps,omitempty"`
	RaftSends uint64 `json:"raft_sends,omitempty"` // writes of entries, to all followers together
}

// counters are a broker's metrics, by name and labels.
type counters map[string]float64

// readCounters asks the broker of a data folder. It returns nil if that fails, as it does with other brokers and older versions.
func readCounters(data string) counters {
	if data == "" {
		return nil
	}
	socket, err := control.Dial(data)
	if err != nil {
		return nil
	}
	client := http.Client{Transport: socket.Transport(), Timeout: 10 * time.Second}
	defer client.CloseIdleConnections()
	response, err := client.Get("http://millrace/metrics")
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil
	}
	c := counters{}
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), " ")
		c[name], _ = strconv.ParseFloat(value, 64)
	}
	return c
}

// serialSince returns nil if either reading has failed.
func (c counters) serialSince(before counters) *Serial {
	if c == nil || before == nil {
		return nil
	}
	growth := func(name string) float64 { return c["millrace_"+name] - before["millrace_"+name] }
	took := func(name, part string) time.Duration {
		return time.Duration(growth(name+`_seconds_total{part="`+part+`"}`) * float64(time.Second))
	}
	return &Serial{
		Append: took("serial", "append"), State: took("serial", "state"), Confirm: took("serial", "confirm"),
		Waited:    took("serial_wait", "append") + took("serial_wait", "state"),
		RaftSteps: uint64(growth("cluster_raft_steps_total")), RaftSends: uint64(growth("cluster_entry_writes_total")),
	}
}
