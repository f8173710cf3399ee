// Package groupdir says where a data folder keeps its raft groups. Group 0 is the data folder itself, and group N its subfolder groups/N.
// Each has the layout of a whole data folder.
package groupdir
