// Package replicas runs a node's replicas of all raft groups, and knows who leads each group.
//
// The layout says which nodes have a seat in each group. Group 0 keeps it, and its leader changes it: see steward.go. Each node starts a
// replica for each of its seats, and each group's leader moves its own members towards the seats. A node deletes a replica only after
// its group has removed it.
//
// Leaders announce themselves to all nodes in bulletins, which do not depend on group 0 having a leader: see news.go. A cluster with
// one group has no layout, no bulletins and no timer here.
package replicas
