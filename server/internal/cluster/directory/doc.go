// Package directory gives each node of a cluster the users, permissions and virtual hosts that group 0 has committed, and has the node's
// leaders copy them into their groups. It is idle while the cluster has one group.
//
// A node's [View] is the newest revision that it has heard of. It is kept in memory only, because every group's log has a copy: each new
// leader offers its copy, and nodes pass a newer revision on to all others. So the directory is known, also after a restart of all nodes,
// as long as any group has a leader. Only committed revisions are offered, so none is ever taken back.
//
// # Withdrawing a right
//
// Group 0's leader answers a change after [View.Spread], which waits for every node that is up and every node that leads a group. The
// cluster decides which nodes are up, as for its status. A node answers once its leaders have committed their copies. A new leader calls
// [View.Refresh] and [View.Follow] before it serves, and so either hears of the change or is waited for.
//
// A group that is cut off from all nodes that know of a change goes on serving with the old directory, until the partition ends. After a
// restart of all nodes that holds until a group with the change has a leader, so the first leaders wait a few seconds for group 0.
//
// # After a recovery
//
// A recovered or restored group 0 has a new id, so its revisions replace all earlier ones, although it may have lost records. Before a
// group follows it, the group's leader has it reclaim the virtual hosts that it lacks: see [access.State.LostIn].
//
// # Goroutines
//
// [View.Run] has a goroutine for each other node, which sleeps while that node is up to date. Follow starts one for each leader.
package directory
