package schema

import (
	"strconv"
	"strings"
)

// ShardName returns the name by which clients and operators select one shard of a virtual host.
func ShardName(vhost string, shard int) string { return vhost + "." + strconv.Itoa(shard) }

// EncodeShards returns the field "shards" of [PutVHost], which has one byte for the raft group of each shard.
func EncodeShards(groups []int) (field []byte) {
	for _, group := range groups {
		field = append(field, byte(group))
	}
	return field
}

// Shards is the inverse of EncodeShards. It returns nil unless the virtual host is sharded.
func (f *Fields) Shards() (groups []int) {
	for _, group := range Optional[[]byte](f, "shards") {
		groups = append(groups, int(group))
	}
	return groups
}

const otherShard = "' is in another shard; open vhost '"

// InOtherShard returns the text that refuses a queue, and names the shard that has it.
func InOtherShard(queue, shard string) string { return "queue '" + queue + otherShard + shard + "'" }

// ShardToOpen returns the shard in a text that ends with the result of [InOtherShard].
func ShardToOpen(text string) (shard string, ok bool) {
	_, rest, _ := strings.Cut(text, otherShard)
	return strings.CutSuffix(rest, "'")
}
