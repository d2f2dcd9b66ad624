package adminapi

// BootstrapOp asks an initial member to create its cluster. The node answers once it has a cluster UUID, or gives up.
const BootstrapOp = "bootstrap"

// NoCluster is what clients and commands say about nodes that wait for BootstrapOp.
const NoCluster = "the data directory is empty, and no cluster has been found: if the cluster is new, start all nodes and run " +
	"'paxbench init'; otherwise start the nodes on their data directories, or restore a backup"

// NoClusterError is the error of Node.Ready while the node waits for BootstrapOp.
type NoClusterError string

func (e NoClusterError) Error() string { return string(e) }
