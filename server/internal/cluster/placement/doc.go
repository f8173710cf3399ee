// Package placement decides which nodes keep each raft group, and which of them should lead it. It only computes.
package placement
