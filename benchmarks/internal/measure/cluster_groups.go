package measure

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

const (
	// busyGroups have one virtual host each, and divide evenly among 3 and 7 nodes. Group 0 is one more, and holds only the directory.
	busyGroups = 21
	// maxShare is the most work that the busiest of seven nodes may do, as a share of that of the busiest of three.
	maxShare = 0.55
)

// groupsFlags returns flags that keep the many logs small, and prevent elections while all nodes share a few CPUs.
func groupsFlags(busy int) []string {
	return strings.Fields(fmt.Sprint("--cluster-groups ", busy+1, " --segment-size 4MiB --retain-bytes 4MiB --cluster-election-timeout 3s --cluster-rebalance-after 2s"))
}

// work is what each node of a cluster did for one load.
type work struct {
	messages int
	took     time.Duration
	cpu      []time.Duration
	written  []int64 // bytes
}

func (w work) String() string {
	return fmt.Sprintf("%d messages in %v; CPU %v; bytes written %v", w.messages, w.took.Round(time.Millisecond), w.cpu, w.written)
}

// perMessage returns a node's CPU time in µs per message of the whole cluster.
func (w work) perMessage(cpu time.Duration) float64 {
	return float64(cpu.Microseconds()) / float64(w.messages)
}

// route is a way in which clients reach their virtual hosts.
type route struct {
	name    string
	relayed bool // clients use all nodes, and not only their leaders
	targets map[int]float64
}

var routes = []route{{"spread over all nodes", true, map[int]float64{7: maxShare}}, {"at their leaders", false, nil}}

// spreadBench measures how groups and shards divide the work among nodes.
type spreadBench struct {
	groupsRate int
	shardsRate int
	rounds     int
	duration   time.Duration
}

func newSpreadBench(flags *flag.FlagSet) *spreadBench {
	b := &spreadBench{}
	flags.IntVar(&b.groupsRate, "groups-rate", 21_000, "groups: messages per second, of all publishers together")
	flags.IntVar(&b.shardsRate, "shards-rate", 36_000, "shards: messages per second, of all publishers together")
	flags.IntVar(&b.rounds, "groups-rounds", 3, "groups, shards: number of rounds, in which the sizes take turns")
	flags.DurationVar(&b.duration, "groups-time", 15*time.Second, "groups, shards: duration of each load")
	return b
}

// measureGroups measures each node's work for the same load on 3, 5 and 7 nodes.
func (b *spreadBench) measureGroups(ctx context.Context, t *trial) error {
	sizes := []int{3, 5, 7}
	samples := make([]map[int][]work, len(routes))
	for i := range samples {
		samples[i] = map[int][]work{}
	}
	for round := range b.rounds {
		for _, size := range sizes {
			err := t.brokers.withNodes(size, groupsFlags(busyGroups), func(c *cluster) error {
				if err := c.addHosts(ctx); err != nil {
					return err
				}
				for i, route := range routes {
					w, err := b.measureWork(ctx, c, busyGroups, &burstLoad{rate: b.groupsRate, connect: route.connect})
					if err != nil {
						return err
					}
					fmt.Fprintf(t.progress, "round %d: %d nodes, clients %s: %v\n", round+1, size, route.name, w)
					samples[i][size] = append(samples[i][size], w)
				}
				return nil
			})
			if err != nil {
				return fmt.Errorf("%d nodes: %w", size, err)
			}
		}
	}
	for i, route := range routes {
		b.reportWork(t, route.name, samples[i], route.targets)
	}
	return nil
}

// reportWork prints the samples for each number of nodes. A target is the most work of the busiest node, as a share of that on three nodes.
func (b *spreadBench) reportWork(t *trial, clients string, samples map[int][]work, targets map[int]float64) {
	t.sheet.Table(fmt.Sprintf("Work per message of the cluster, clients %s. Medians; rounds: %d", clients, b.rounds),
		"nodes", "CPU µs, busiest node", "share", "CPU µs, mean", "disk bytes, busiest node", "share", "messages/s per CPU, calculated")
	three, cpuShare, diskShare := medianWork(samples[3]), map[int]float64{}, map[int]float64{}
	for _, size := range slices.Sorted(maps.Keys(samples)) {
		w := medianWork(samples[size])
		cpu, written := slices.Max(w.cpu), slices.Max(w.written)
		cpuShare[size], diskShare[size] = float64(cpu)/float64(slices.Max(three.cpu)), float64(written)/float64(slices.Max(three.written))
		var sum time.Duration
		for _, used := range w.cpu {
			sum += used
		}
		t.sheet.Row(fmt.Sprint(size), fmt.Sprintf("%.1f", w.perMessage(cpu)), fmt.Sprintf("%.2f", cpuShare[size]),
			fmt.Sprintf("%.1f", w.perMessage(sum)/float64(size)), fmt.Sprint(written/int64(w.messages)), fmt.Sprintf("%.2f", diskShare[size]),
			fmt.Sprintf("%.0f", 1e6/w.perMessage(cpu)))
	}
	for _, size := range slices.Sorted(maps.Keys(targets)) {
		t.sheet.Target(max(cpuShare[size], diskShare[size]) <= targets[size],
			"the busiest of %d nodes has %.2f of the CPU time and %.2f of the disk bytes; the target is %.2f", size, cpuShare[size], diskShare[size], targets[size])
	}
}

// medianWork returns the sample with the median CPU time of the busiest node.
func medianWork(samples []work) work {
	slices.SortFunc(samples, func(a, b work) int { return cmp.Compare(slices.Max(a.cpu), slices.Max(b.cpu)) })
	return samples[(len(samples)-1)/2]
}

func hostName(group int) string { return fmt.Sprint("host-", group) }

// addHosts creates a virtual host in each busy group.
func (c *cluster) addHosts(ctx context.Context) error {
	if _, err := c.awaitSettled(ctx, busyGroups+1); err != nil {
		return err
	}
	for group := 1; group <= busyGroups; group++ {
		if err := c.addHost(ctx, hostName(group), fmt.Sprintf(`{"group": %d}`, group)); err != nil {
			return err
		}
	}
	return nil
}

// addHost creates a virtual host that guest may use.
func (c *cluster) addHost(ctx context.Context, name, settings string) error {
	_, err := c.nodes[0].Request(ctx, http.MethodPut, "/api/vhosts/"+name, settings)
	if err == nil {
		_, err = c.nodes[0].Request(ctx, http.MethodPut, "/api/permissions/"+name+"/guest", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	}
	return err
}

// leadership is a group's leader and its term.
type leadership struct {
	leader *proc.Node
	term   uint64
}

// awaitSettled waits until each group has three voters and its preferred leader, and both are spread evenly. Nothing moves after that.
func (c *cluster) awaitSettled(ctx context.Context, groups int) (leaders []leadership, err error) {
	err = c.nodes.Await(ctx, func() error {
		leaders = make([]leadership, groups)
		led, seats := make([]int, len(c.nodes)), make([]int, len(c.nodes))
		for i, n := range c.nodes {
			s, err := n.Status(ctx)
			if err != nil {
				return err
			}
			if !s.Ready || len(s.Groups) != len(leaders) {
				return fmt.Errorf("node %s has %d groups, and waits for: %s", n.Name, len(s.Groups), s.Waiting)
			}
			for group, g := range s.Groups {
				if g.Leader != n.Name {
					continue
				}
				voters := 0
				for j, voter := range c.nodes {
					if voter.CheckVoter(g.Members) == nil {
						voters++
						seats[j]++
					}
				}
				if voters != 3 || g.Preferred != n.Name || group > 0 && len(g.Members) != voters {
					return fmt.Errorf("group %d has not settled: %+v", group, g)
				}
				leaders[group] = leadership{n, g.Term}
				led[i]++
			}
		}
		if slices.Contains(leaders, leadership{}) || slices.Max(led)-slices.Min(led) > 1 || slices.Max(seats)-slices.Min(seats) > 1 {
			return fmt.Errorf("the nodes lead %v groups and vote in %v", led, seats)
		}
		return nil
	})
	return leaders, err
}

// measureWork runs the load after a warm-up. It fails if a leader changes, or a message is lost.
func (b *spreadBench) measureWork(ctx context.Context, c *cluster, busy int, load *burstLoad) (w work, err error) {
	leaders, err := c.awaitSettled(ctx, busy+1)
	if err != nil {
		return w, err
	}
	ctx, hangUp := context.WithTimeout(ctx, proc.ClusterTimeout+10*b.duration)
	defer hangUp()
	if load.groups, err = load.connect(ctx, c, leaders); err != nil {
		return w, err
	}
	if _, err := load.run(ctx, b.duration/3); err != nil {
		return w, err
	}

	before, err := c.bytesWritten()
	if err != nil {
		return w, err
	}
	m, began := newMeters(c.nodes.Processes()), time.Now()
	if err := m.Begin(); err != nil {
		return w, err
	}
	w.messages, err = load.run(ctx, b.duration)
	_, endErr := m.End()
	after, readErr := c.bytesWritten()
	if err := errors.Join(err, endErr, readErr); err != nil {
		return w, err
	}
	w.took, w.cpu = time.Since(began), m.cpu
	for i := range after {
		w.written = append(w.written, after[i]-before[i])
	}

	last, err := c.awaitSettled(ctx, busy+1)
	if err == nil && !slices.Equal(leaders, last) {
		err = errors.New("a leader changed during the load")
	}
	return w, errors.Join(err, load.close())
}

// bytesWritten returns how many bytes each node has sent to its disk, or has left in the page cache to be sent.
func (c *cluster) bytesWritten() ([]int64, error) {
	written := make([]int64, len(c.nodes))
	for i, n := range c.nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Process.PID()))
		if err != nil {
			return nil, err
		}
		_, rest, _ := strings.Cut(string(text), "\nwrite_bytes:")
		if _, err := fmt.Sscan(rest, &written[i]); err != nil {
			return nil, fmt.Errorf("bytes written by node %s: %w", n.Name, err)
		}
	}
	return written, nil
}
