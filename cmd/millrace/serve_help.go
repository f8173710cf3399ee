package main

import "github.com/millrace-mq/millrace/tools/command"

// commonFlags are the only flags that the help of serve shows without a subject.
var commonFlags = command.FlagGroup{
	Title: "Common flags",
	Flags: "data listen http mqtt stream metrics tls-listen tls-cert tls-key default-user default-pass definitions " +
		"retain-bytes retain-time backup-to memory-limit log-level config print-config temporary",
}

// subjects cover all flags of serve. They are also the tables of docs/reference/configuration.md.
var subjects = []command.Subject{
	{Name: "startup", Title: "Startup", Flags: "config temporary print-config json help"},
	{Name: "connections", Title: "Connections", Flags: "listen tls-listen amqp-ws* single-stack-ports heartbeat"},
	{Name: "management", Title: "Management API and metrics", Flags: "http https http-* https-max-connections metrics* schema"},
	{Name: "tls", Title: "Certificates", Flags: "tls-* https-*"},
	{Name: "proxies", Title: "Proxies", Flags: "*-proxy-protocol trusted-proxies"},
	{Name: "users", Title: "Users and definitions", Flags: "default-* vhost-defaults loopback-users auth-mechanisms definitions* bridge-hosts"},
	{Name: "storage", Title: "Storage", Flags: "data sync* direct-writes segment-size retain-* undo-time max-history-time keep-unroutable checkpoint-every repair"},
	{Name: "backup", Title: "Continuous backup", Flags: "backup-* cold-from"},
	{Name: "cluster", Title: "Cluster", Flags: "cluster-peers node-name cluster-*"},
	{Name: "transactions", Title: "Transactions", Flags: "transaction-* max-transaction* ignore-transaction-headers"},
	{Name: "limits", Title: "Limits", Flags: "max-* memory-limit disk-free-limit consumer-timeout quorum-nack-counts heavy-rate login-wait stall-timeout"},
	{Name: "logging", Title: "Logging", Flags: "log-*"},
	{Name: "mqtt", Title: "MQTT", Flags: "mqtt mqtt-tls mqtt-ws* mqtt-*"},
	{Name: "stream", Title: "Stream protocol", Flags: "stream stream-*"},
	{Name: "stomp", Title: "STOMP", Flags: "stomp stomp-*"},
	{Name: "amqp1", Title: "AMQP 1.0", Flags: "amqp1-*"},
	{Name: "auth", Title: "Auth backends", Flags: "auth auth-*"},
}
