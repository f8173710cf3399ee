package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

// groupsFlags keep the 66 logs small, and prevent elections while all nodes share a few CPUs.
var groupsFlags = strings.Fields(fmt.Sprint("--cluster-groups ", busyGroups+1,
	" --segment-size 4MiB --retain-bytes 4MiB --cluster-election-timeout 3s --cluster-rebalance-after 2s"))

// work is what each node of a cluster did for one load.
type work struct {
	messages int
	took     time.Duration
	cpu      []time.Duration
	written  []int64 // bytes
}

// perMessage returns a node's CPU time in µs per message of the whole cluster.
func (w work) perMessage(cpu time.Duration) float64 {
	return float64(cpu.Microseconds()) / float64(w.messages)
}

// routes are the ways in which clients reach their virtual hosts. The target applies to the first.
var routes = []struct {
	name    string
	relayed bool
}{{"spread over all nodes", true}, {"at their leaders", false}}

// groups measures each node's work for the same load on 3, 5 and 7 nodes.
func (b *bench) groups(ctx context.Context) error {
	sizes := []int{3, 5, 7}
	samples := make([]map[int][]work, len(routes))
	for i := range samples {
		samples[i] = map[int][]work{}
	}
	for round := range b.groupsRounds {
		for _, size := range sizes {
			err := b.withNodes(size, groupsFlags, func(c *cluster) error {
				if err := c.addHosts(ctx); err != nil {
					return err
				}
				for i, route := range routes {
					w, err := b.measureWork(ctx, c, route.relayed)
					if err != nil {
						return err
					}
					fmt.Fprintf(b.progress, "round %d: %d nodes, clients %s: %d messages in %v; CPU %v; bytes written %v\n",
						round+1, size, route.name, w.messages, w.took.Round(time.Millisecond), w.cpu, w.written)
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
		b.Table(fmt.Sprintf("Work per message of the cluster, clients %s: the median of %d runs", route.name, b.groupsRounds),
			"nodes", "CPU µs, busiest node", "share", "CPU µs, mean", "disk bytes, busiest node", "share", "messages/s per CPU, calculated")
		three := medianWork(samples[i][sizes[0]])
		var cpuShare, diskShare float64
		for _, size := range sizes {
			w := medianWork(samples[i][size])
			cpu, written := slices.Max(w.cpu), slices.Max(w.written)
			cpuShare, diskShare = float64(cpu)/float64(slices.Max(three.cpu)), float64(written)/float64(slices.Max(three.written))
			var sum time.Duration
			for _, used := range w.cpu {
				sum += used
			}
			b.Row(fmt.Sprint(size), fmt.Sprintf("%.1f", w.perMessage(cpu)), fmt.Sprintf("%.2f", cpuShare),
				fmt.Sprintf("%.1f", w.perMessage(sum)/float64(size)), fmt.Sprint(written/int64(w.messages)), fmt.Sprintf("%.2f", diskShare),
				fmt.Sprintf("%.0f", 1e6/w.perMessage(cpu)))
		}
		if route.relayed {
			b.Target(cpuShare <= maxShare && diskShare <= maxShare,
				"the busiest of seven nodes has %.2f of the CPU time and %.2f of the disk bytes; the target is %.2f", cpuShare, diskShare, maxShare)
		}
	}
	return nil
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
		if _, err := c.nodes[0].Request(ctx, http.MethodPut, "/api/vhosts/"+hostName(group), fmt.Sprintf(`{"group": %d}`, group)); err != nil {
			return err
		}
		if _, err := c.nodes[0].Request(ctx, http.MethodPut, "/api/permissions/"+hostName(group)+"/guest", `{"configure": ".*", "write": ".*", "read": ".*"}`); err != nil {
			return err
		}
	}
	return nil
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
func (b *bench) measureWork(ctx context.Context, c *cluster, relayed bool) (w work, err error) {
	leaders, err := c.awaitSettled(ctx, busyGroups+1)
	if err != nil {
		return w, err
	}
	ctx, hangUp := context.WithTimeout(ctx, proc.ClusterTimeout+10*b.groupsTime)
	defer hangUp()
	load := burstLoad{rate: b.groupsRate}
	for group := 1; group <= busyGroups; group++ {
		entries := c.nodes
		if !relayed {
			entries = []*proc.Node{leaders[group].leader}
		}
		if err := load.connect(ctx, hostName(group), entries); err != nil {
			return w, fmt.Errorf("connect to %s: %w", hostName(group), err)
		}
	}
	if _, err := load.run(ctx, b.groupsTime/3); err != nil {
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
	w.messages, err = load.run(ctx, b.groupsTime)
	_, endErr := m.End()
	after, readErr := c.bytesWritten()
	if err := errors.Join(err, endErr, readErr); err != nil {
		return w, err
	}
	w.took, w.cpu = time.Since(began), m.cpu
	for i := range after {
		w.written = append(w.written, after[i]-before[i])
	}

	last, err := c.awaitSettled(ctx, busyGroups+1)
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
