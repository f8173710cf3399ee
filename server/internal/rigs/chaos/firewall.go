//go:build linux

package main

import (
	"fmt"
	"os/exec"
	"strings"
)

// Rules of nft(8).
const (
	dropLargePackets  = "meta length > 1400 drop"
	dropJumboPackets  = "meta length > 8950 drop" // a little less than mtu, so status reports still pass
	refuseConnections = "tcp flags & (syn | ack) == syn reject with tcp reset"
	ignoreConnections = "tcp flags & (syn | ack) == syn drop"
)

// firewall filters the packets that the router forwards between nodes. The packets of clients are not forwarded, so they always pass.
type firewall struct{ hasRules bool }

// newFirewall makes an empty firewall in the router's namespace. It fails if the machine cannot do all rules.
func (*network) newFirewall() (*firewall, error) {
	rules := strings.Join([]string{dropLargePackets, refuseConnections, ignoreConnections}, "\n")
	if err := nft("table ip chaos {\nchain links {\ntype filter hook forward priority 0\n" + rules + "\n}\n}"); err != nil {
		return nil, err
	}
	f := &firewall{hasRules: true}
	return f, f.heal()
}

// add applies a rule to these links.
func (f *firewall) add(rule string, links []link) error {
	var commands []string
	for _, l := range links {
		commands = append(commands, fmt.Sprintf("add rule ip chaos links ip saddr %s ip daddr %s %s", l.from.host, l.to.host, rule))
	}
	f.hasRules = true
	return nft(commands...)
}

// heal removes all rules.
func (f *firewall) heal() error {
	if !f.hasRules {
		return nil
	}
	f.hasRules = false
	return nft("flush chain ip chaos links")
}

func nft(commands ...string) error {
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	return nil
}
