//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

// mtu is that of the links, in bytes. Cloud networks have such jumbo frames.
const mtu = 9000

// routerAddress is the router's end of the first node's link. No cut keeps a node from it.
const routerAddress = "10.77.1.1"

// network connects the nodes' namespaces to this process's, which routes between them. A cut is a blackhole rule in the router, so packets
// vanish without an error for their sender. Clients run in the router and always reach every node.
type network struct {
	holders []holder
	cuts    map[link]bool
}

// link is one direction between two nodes.
type link struct{ from, to *node }

// holder is a process that keeps a node's namespace alive until its input ends.
type holder struct {
	cmd   *exec.Cmd
	input io.Closer
}

// probeNamespaces tries what a network needs, in namespaces that end at once.
func probeNamespaces() error {
	if os.Geteuid() != 0 {
		return errors.New("only root can make them")
	}
	if _, err := exec.LookPath("nsenter"); err != nil {
		return err
	}
	cmd := exec.Command("sh", "-c", "ip link add name one type veth peer name two && ip rule add from 10.0.0.1 blackhole && echo 1 >/proc/sys/net/ipv4/ip_forward")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// newNetwork makes this process's namespace a router. It refuses a namespace that is in use, such as the machine's.
func newNetwork() (*network, error) {
	if out, err := exec.Command("ip", "-o", "link", "show", "up").Output(); err != nil || len(out) > 0 {
		return nil, errors.Join(errors.New("the network namespace is not new; unset "+workVariable), err)
	}
	for name, value := range map[string]string{"ip_forward": "1", "conf/all/rp_filter": "0", "conf/default/rp_filter": "0"} {
		if err := os.WriteFile("/proc/sys/net/ipv4/"+name, []byte(value), 0o644); err != nil {
			return nil, err
		}
	}
	return &network{cuts: map[link]bool{}}, ip(nil, "link set lo up")
}

// attach gives a node a namespace and an address.
func (w *network) attach(n *node) error {
	cmd := exec.Command("cat")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Setpgid: true}
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("make a namespace: %w", err)
	}
	w.holders = append(w.holders, holder{cmd, input})

	pid, subnet := strconv.Itoa(cmd.Process.Pid), fmt.Sprintf("10.77.%d", len(w.holders))
	device, router, up := "to-"+n.Name, subnet+".1", fmt.Sprint(" up mtu ", mtu)
	n.host, n.Wrapper = subnet+".2", []string{"nsenter", "--net=/proc/" + pid + "/ns/net"}
	err = ip(nil, "link add "+device+" type veth peer name eth0 netns "+pid, "address add "+router+"/24 dev "+device, "link set "+device+up)
	if err != nil {
		return err
	}
	return ip(n.Wrapper, "link set lo up", "address add "+n.host+"/24 dev eth0", "link set eth0"+up, "route add default via "+router)
}

// cut drops all packets on these links.
func (w *network) cut(links ...link) error {
	var commands []string
	for _, l := range links {
		if !w.cuts[l] {
			w.cuts[l] = true
			commands = append(commands, "rule add "+l.rule())
		}
	}
	return ip(nil, commands...)
}

// heal ends all cuts.
func (w *network) heal() error {
	var commands []string
	for l := range w.cuts {
		commands = append(commands, "rule delete "+l.rule())
	}
	clear(w.cuts)
	return ip(nil, commands...)
}

func (w *network) close() {
	for _, h := range w.holders {
		h.input.Close()
		_ = h.cmd.Wait() // it has nothing to report
	}
}

func (l link) rule() string { return "from " + l.from.host + " to " + l.to.host + " blackhole" }

// between returns the links between a node and others, in both directions.
func between(n *node, others ...*node) []link {
	var links []link
	for _, other := range others {
		links = append(links, link{n, other}, link{other, n})
	}
	return links
}

// ip runs commands of ip(8). enter is the command that enters a node's namespace, or nil for the router.
func ip(enter []string, commands ...string) error {
	if len(commands) == 0 {
		return nil
	}
	args := append(enter[:len(enter):len(enter)], "ip", "-batch", "-")
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w: %s", commands, err, out)
	}
	return nil
}
