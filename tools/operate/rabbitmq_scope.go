package operate

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
)

// An emulated command refuses a word that it would otherwise pass over, because that word may be meant to limit what the command does.

// ctlOptionUsers has the options that only some commands take, and those commands. "list" stands for every list.
var ctlOptionUsers = map[string]string{
	"apply-to priority":                   "set_policy set_operator_policy",
	"if-empty":                            "delete_queue list", // -e is also an option of rabbitmq-plugins
	"if-unused":                           "delete_queue",
	"global":                              "close_all_connections list_vhost_limits list_user_limits",
	"user":                                "list_user_limits",
	"only-down":                           "federation_status",
	"local online offline":                "list enable disable is_enabled forget_cluster_node",
	"all":                                 "enable disable",
	"vhost-pattern queue-pattern":         "rebalance grow",
	"pre-hashed-password":                 "add_user",
	"hashing-algorithm":                   "hash_password",
	"pid":                                 "wait",
	"description tags default-queue-type": "add_vhost update_vhost_metadata",
	"protected-from-deletion no-protected-from-deletion": "add_vhost update_vhost_metadata",
}

// beyondOneVHost are the commands that --vhost may seem to limit, but does not.
var beyondOneVHost = strings.Fields(`close_all_user_connections close_connection delete_user delete_vhost export_definitions import_definitions
	set_permissions_globally`)

// checkUsage refuses missing and extra arguments, and the options of other commands.
func (c *ctl) checkUsage(program string, o *ctlCommand) (err error) {
	if last := len(c.args) - 1; last > 0 && c.isOn("protected-from-deletion") && hasWord("true false", c.args[last]) {
		_ = c.options.Set("protected-from-deletion", c.args[last]) // RabbitMQ's switches may be followed by their value
		c.args = c.args[:last]
	}
	switch least := strings.Count(o.args, "<"); {
	case len(c.args) < least:
		return invalid("not enough arguments.\nUsage: %s %s %s", program, o.name, o.args)
	case len(c.args) > least+strings.Count(o.args, "[") && !strings.Contains(o.args, "…"):
		return invalid("too many arguments.\nUsage: %s %s %s", program, o.name, o.args)
	}
	c.options.Visit(func(f *pflag.Flag) {
		if !c.takes(o.name, f.Name) {
			err = invalid("Invalid options for this command:\n--%s : %s", f.Name, f.Value)
		}
	})
	return err
}

// takes reports whether a command has an option.
func (c *ctl) takes(command, option string) bool {
	if option == "vhost" {
		return !slices.Contains(beyondOneVHost, command) && !(c.flags.global && command == "close_all_connections")
	}
	verb, _, _ := strings.Cut(command, "_")
	for options, users := range ctlOptionUsers {
		if hasWord(options, option) {
			return hasWord(users, command) || verb == "list" && hasWord(users, verb)
		}
	}
	return true
}

func hasWord(words, word string) bool { return slices.Contains(strings.Fields(words), word) }

// checkNode refuses a node name that does not belong to the chosen broker. The name cannot choose one: it gives no port and no login.
func (c *ctl) checkNode(command string) error {
	variable := os.Getenv("RABBITMQ_NODENAME")
	name := cmp.Or(c.option("node"), variable)
	if name == "" && !c.options.Changed("node") {
		return nil
	}
	var members []api.MemberStatus
	var own, broker string
	if c.client != nil {
		if v, _ := c.cluster(); v != nil { // the command itself reports failures
			members, own = v.Members, v.Node
		}
		broker = ", not " + c.chosen.String()
	}
	prefix, host, hasHost := strings.Cut(name, "@")
	inImage, _ := strconv.ParseBool(os.Getenv("MILLRACE_IMAGE")) // there the variable has always named the container's own node
	switch isMember := slices.ContainsFunc(members, func(m api.MemberStatus) bool { return m.Name == host }); {
	case c.options.Changed("node") && c.option("node") == "":
		return invalid("the node name is empty")
	case prefix != "rabbit" && prefix != "millrace" && !(inImage && prefix == strings.Split(variable, "@")[0]):
	case isMember && host != own && isAboutOneNode(command):
		return failed(codeUnavailable, "this is node %s; for %s, run the command on its machine", own, host)
	case isMember, !hasHost, name == singleNode && own == "", c.runsOn(host):
		return nil
	}
	return failed(codeUnavailable, "%s names another node%s.\nChoose the broker with --url or --data, and leave out --node and RABBITMQ_NODENAME.", name, broker)
}

// isAboutOneNode reports whether a command's result depends on the member of a cluster that gets it.
func isAboutOneNode(command string) bool {
	return hasWord("stop shutdown wait await_startup await_online_quorum_plus_one cluster_status", command) ||
		slices.ContainsFunc(ctlChecks, func(o ctlCommand) bool { return o.name == command })
}

// runsOn reports whether the chosen broker is on a host.
func (c *ctl) runsOn(host string) bool {
	if c.client == nil || !c.chosen.Remote {
		return isThisMachine(c, host)
	}
	u, err := url.Parse(c.chosen.Address)
	return err == nil && (isNameOf(u.Hostname(), host) || isThisMachine(c, u.Hostname()) && isThisMachine(c, host))
}

// isNameOf reports whether name is a host's name, or its short form.
func isNameOf(host, name string) bool {
	short, _, _ := strings.Cut(host, ".")
	return strings.EqualFold(name, host) || net.ParseIP(host) == nil && strings.EqualFold(name, short)
}

// isThisMachine reports whether a host is this machine, by its name or by an address of one of its interfaces.
func isThisMachine(ctx context.Context, host string) bool {
	own, _ := os.Hostname()
	if host == "localhost" || host != "" && isNameOf(own, host) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	found, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // an unknown host has no address
	interfaces, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(found, func(ip net.IP) bool {
		return ip.IsLoopback() && isNameOf(host, own) || // Debian gives the full name 127.0.1.1
			slices.ContainsFunc(interfaces, func(a net.Addr) bool { n, ok := a.(*net.IPNet); return ok && n.IP.Equal(ip) })
	})
}
