package main

import "github.com/millrace-mq/millrace/tools/command"

// commonFlags come first in the help of serve.
var commonFlags = command.FlagGroup{
	Title: "Common flags",
	Flags: "data listen http mqtt temporary config definitions default-user default-pass retain-bytes memory-limit log-level",
}

// flagGroups are the other headings of that help, and the tables of docs/reference/configuration.md.
var flagGroups = []command.FlagGroup{
	{Title: "Startup", Flags: "config temporary print-config json help"},
	{Title: "Connections", Flags: "listen tls-listen amqp-ws* heartbeat"},
	{Title: "Management API and metrics", Flags: "http https http-* https-max-connections metrics* schema"},
	{Title: "Certificates", Flags: "tls-* https-*"},
	{Title: "Proxies", Flags: "*-proxy-protocol trusted-proxies"},
	{Title: "Users and definitions", Flags: "default-* loopback-users auth-mechanisms definitions* bridge-hosts"},
	{Title: "Storage", Flags: "data sync* direct-writes segment-size retain-* undo-time keep-unroutable checkpoint-every backup-* repair"},
	{Title: "Cluster", Flags: "cluster-peers node-name cluster-*"},
	{Title: "Transactions", Flags: "transaction-* max-transaction* ignore-transaction-headers"},
	{Title: "Limits", Flags: "max-* memory-limit disk-free-limit consumer-timeout quorum-nack-counts heavy-rate login-wait stall-timeout"},
	{Title: "Logging", Flags: "log-*"},
	{Title: "MQTT", Flags: "mqtt mqtt-tls mqtt-ws* mqtt-*"},
	{Title: "Stream protocol", Flags: "stream stream-*"},
	{Title: "STOMP", Flags: "stomp stomp-*"},
	{Title: "AMQP 1.0", Flags: "amqp1-*"},
	{Title: "Auth backends", Flags: "auth auth-*"},
}
