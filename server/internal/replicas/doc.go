// Package replicas runs a node's replicas of all raft groups, and knows who leads each group.
package replicas
