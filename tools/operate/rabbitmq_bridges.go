package operate

import (
	"net/http"
	"slices"
	"strings"
)

const (
	noShovel         = "Shovel with the given name was not found on the target node '$l' and / or virtual host '$p'"
	noShovelToDelete = "Shovel with the given name was not found on the target node '$l' and/or virtual host '$p'. " +
		"It may be failing to connect and report its state, will delete its runtime parameter..."
)

// ctlBridges are the commands of RabbitMQ's shovel and federation plugins.
var ctlBridges = []ctlCommand{
	{"shovel_status", "", "bridge ls", "Shovel status on node $l", shovelStatus},
	{
		"restart_shovel", "<name>", "bridge restart", "Restarting dynamic Shovel $1 in virtual host $p on node $l",
		missing(changing(http.MethodDelete, "/api/shovels/vhost/$p/$1/restart", nil), codeUnavailable, noShovel),
	},
	{
		"delete_shovel", "<name>", "bridge delete", "Deleting shovel $1 in vhost $p",
		missing(changing(http.MethodDelete, "/api/parameters/shovel/$p/$1", nil), codeUnavailable, noShovelToDelete),
	},
	{"federation_status", "", "bridge ls", "Listing federation links on node $l...", federationStatus},
	{"restart_federation_link", "<link_id>", "bridge restart", "Restarting federation link $1 on node $l", restartFederationLink},
}

// shovelFields are the columns of shovel_status, each with its name in the API after a colon if that differs.
var shovelFields = strings.Fields(`name type state source:src_uri destination:dest_uri vhost last_changed:timestamp termination_reason:reason
	source_protocol:src_protocol source_queue:src_queue source_exchange:src_exchange source_exchange_key:src_exchange_key
	source_address:src_address destination_protocol:dest_protocol destination_queue:dest_queue destination_exchange:dest_exchange
	destination_exchange_key:dest_exchange_key destination_address:dest_address remaining remaining_unacked pending forwarded`)

// federationFields are the same for federation_status.
var federationFields = strings.Fields(`id type vhost upstream status error exchange upstream_exchange queue upstream_queue uri last_changed:timestamp`)

func shovelStatus(c *ctl) error { return c.linkTable(shovelFields, "shovels") }

func federationStatus(c *ctl) error {
	if c.flags.onlyDown {
		return c.linkTable(federationFields, "federation-links", "state", "down")
	}
	return c.linkTable(federationFields, "federation-links")
}

// linkTable prints the links at a path. A field that a link lacks is empty.
func (c *ctl) linkTable(fields []string, at ...string) error {
	var all []object
	if err := c.get(&all, at...); err != nil {
		return err
	}
	titles := make([]string, len(fields))
	for i, f := range fields {
		title, name, renamed := strings.Cut(f, ":")
		titles[i] = title
		for _, o := range all {
			if renamed {
				o[title] = o[name]
			}
			if o[title] == nil {
				o[title] = ""
			}
		}
	}
	return c.table(all, titles...)
}

func restartFederationLink(c *ctl) error {
	var all []object
	if err := c.get(&all, "federation-links"); err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(o object) bool { return o.text("id") == c.args[0] })
	if i < 0 {
		return failed(codeUnavailable, "Link with the given ID was not found")
	}
	return c.ask(http.MethodDelete, path("federation-links", "vhost", all[i].text("vhost"), c.args[0], all[i].text("node"), "restart"), nil, nil)
}
