// Package switchboard makes the shards of a virtual host look like one broker to a client of the stream protocol.
//
//	switchboard.Serve(conn, handshake, switchboard.Config{VHost: "events", Shards: 4, Directory: directory, Dial: dial, Opened: opened})
//
// It opens a link to a shard when a frame first needs one, by repeating the client's handshake. It passes frames on unchanged, by stream name,
// publisher id or subscription id. The shards' brokers check logins and permissions, count memory and answer all requests. Any of them can say
// where a partition lives, so clients go to its leader, and the link is then a pipe within the process.
//
// A lost link closes the client's connection, as a change of leader does on any host. But a link without publishers, subscriptions or open
// requests is only forgotten, unless it is the last. So the failure of one shard does not touch the clients of the others.
//
// The caller's goroutine reads from the client, and each link has one that reads from its shard. Each has a fixed buffer, through which
// larger frames pass in pieces. A shard that does not read therefore holds up the connections that publish to it.
package switchboard
