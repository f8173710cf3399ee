package permtest

import "encoding/json"

// bridgeStatusRows are the routes that show, restart and delete running bridges.
func bridgeStatusRows() []row {
	const shovel = "/api/shovels/vhost/{vhost}/{parameter=mover}"
	names := shows(secretName)
	rows := []row{
		route("GET /api/bridges", seeBridges, names),
		route("GET /api/bridges/{vhost}", seeBridges, names),
		route("POST /api/bridges/{vhost}/{kind=shovel}/{bridge=mover}/restart", seeBridges|enter, answers),
		route("POST /api/bridges/resume", administer, answers),
		route("GET /api/shovels", monitor, shows(`"mover"`)),
		route("GET /api/shovels/{vhost}", monitor, shows(`"mover"`)),
		route("GET "+shovel, monitor, names),
		route("DELETE "+shovel, makePolicies|enter, changes),
		route("DELETE "+shovel+"/restart", seeBridges|enter, answers),
		route("GET /api/federation-links", monitor, names),
		route("GET /api/federation-links/{vhost}", monitor, names),
		route("GET /api/federation-links/state/down", monitor, answers),
		route("GET /api/federation-links/{vhost}/state/down", monitor, answers),
		route("DELETE /api/federation-links/vhost/{vhost}/{link}/{node}/restart", seeBridges|enter, answers),
	}
	for i := range rows {
		rows[i] = rows[i].after((*tenant).addFailingBridges)
	}
	return rows
}

// addFailingBridges adds a shovel and a federation link that change nothing, because they try TLS on the broker's plain port.
func (v *tenant) addFailingBridges() {
	uri := "amqps://" + v.addresses["amqp"] + "/" + secretName
	v.admin("PUT /api/parameters/shovel/{vhost}/mover", `{"value": {"src-uri": "`+uri+`", "src-queue": "q", "dest-uri": "`+uri+`",
		"dest-queue": "r", "reconnect-delay": 0}}`)
	v.admin("PUT /api/parameters/federation-upstream/{vhost}/far", `{"value": {"uri": "`+uri+`", "reconnect-delay": 0}}`)
	v.admin("PUT /api/policies/{vhost}/federate", `{"pattern": "^events$", "priority": 9, "definition": {"federation-upstream": "far"}}`)
}

// federationLink returns the id of the link that addFailingBridges has added.
func (v *tenant) federationLink() string {
	var links []struct{ ID string }
	check(v.t, json.Unmarshal(v.admin("GET /api/federation-links/{vhost}", nil), &links))
	if len(links) != 1 {
		v.t.Fatalf("the tenant has %d federation links", len(links))
	}
	return links[0].ID
}
