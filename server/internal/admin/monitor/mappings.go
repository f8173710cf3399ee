package monitor

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Mappings counts the memory mappings of the process. Log files take about 8,000 at most. A figure that is unknown is 0.
type Mappings struct {
	Used  int
	Limit int // vm.max_map_count
}

// lastMappings is reused for a while, because the kernel formats a line for every mapping.
var lastMappings struct {
	sync.Mutex
	Mappings
	at time.Time
}

// CountMappings returns figures that are at most 30 seconds old.
func CountMappings() Mappings {
	last := &lastMappings
	last.Lock()
	defer last.Unlock()
	if time.Since(last.at).Abs() > 30*time.Second {
		last.Mappings, last.at = readMappings(), time.Now()
	}
	return last.Mappings
}

func readMappings() (m Mappings) {
	if text, err := os.ReadFile(platform.ProcPath("sys/vm/max_map_count")); err == nil {
		m.Limit, _ = strconv.Atoi(strings.TrimSpace(string(text))) // it stays unknown
	}
	file, err := os.Open(platform.ProcPath("self/maps"))
	if err != nil {
		return m
	}
	defer file.Close()
	for lines := bufio.NewScanner(file); lines.Scan(); {
		m.Used++
	}
	return m
}

// finding warns from 80 % of the limit on. At the limit the process can neither begin a log file nor get more memory.
func (m Mappings) finding() (Finding, bool) {
	if m.Limit == 0 || m.Used*100 < m.Limit*80 {
		return Finding{}, false
	}
	return Finding{
		Kind: MappingsLow, Urgent: m.Used*100 >= m.Limit*95,
		Text:   fmt.Sprintf("%d of %d memory mappings are in use, and the broker fails at the limit", m.Used, m.Limit),
		Advice: fmt.Sprintf("raise the limit with 'sysctl -w vm.max_map_count=%d', and keep that setting in /etc/sysctl.d", 4*m.Limit),
	}, true
}
