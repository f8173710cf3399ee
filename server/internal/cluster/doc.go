// Package cluster keeps the same log on several nodes, and decides which of them leads.
package cluster
