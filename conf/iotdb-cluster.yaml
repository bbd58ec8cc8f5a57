# A single node on this machine. `make fix` generates this file from settings.py.
# Units: _ms milliseconds, _s seconds, _mb MB (1,048,576 bytes), _bytes bytes.

# The first nodes, as ip:meta_port:data_port, separated by commas. Use the same list on all of them, and
# brackets for IPv6. Only read when a node starts for the first time.
seed_nodes: "127.0.0.1:9003:40010"

# Copies of all data, each on another node. With 3, one node may fail; with 1 or 2, none. Only read when the
# cluster is bootstrapped; later, 'iotdb-cluster replicas N' changes it.
replica_num: 1


# ==== All other settings, with their defaults. Remove the '#' in front of one to change it.

# ---- Addresses and ports of this node.

# The address that this node gives to others: IPv4, IPv6 or a host name.
#local_ip: "127.0.0.1"

# Port for the meta group and for operators.
#local_meta_port: 9003

# Port for the data groups.
#local_data_port: 40010

# Port for clients.
#local_client_port: 55560

# Second port for clients: the default of Apache IoTDB's own clients. 0: none. If another program uses it, the
# node starts without it.
#rpc_port: 6667

# The address to listen on; 0.0.0.0 for all interfaces, :: also with IPv6. Empty: local_ip.
#bind_address: ""

# This node votes and stores data, but leads a group only when no other member can. For a small machine.
#avoid_leading: false

# The name of what fails together with this node, such as a room or the host of several VMs. A new node takes
# a place at which its groups span zones. Empty: local_ip.
#zone: ""

# ---- The cluster. Use the same values on all of its nodes.

# How long a node with an empty directory listens for members of an earlier cluster before it bootstraps a new
# one. -1: three times election_timeout_max_ms, or not at all if only this machine can connect.
#bootstrap_listen_ms: -1

# After a start of the whole cluster, how long a majority waits for the other nodes before it elects leaders.
# It always waits three times election_timeout_max_ms. Raise it before you start nodes from VM snapshots.
#start_wait_s: 0

# Nodes of clusters with different names refuse each other.
#cluster_name: "default"

# The id of this node's cluster, as 'iotdb-cluster status --json' shows it, or its first half. 'init' and
# 'set-cluster-id' set it. A node with an empty directory joins only this cluster, and begins a new one only
# with the permit that those commands leave in the directory.
#cluster_id: ""

# If 'start --auto' replaces a member because its directory is empty, 'status' warns, and no other member is
# replaced until ACCEPT REPLACEMENT. Turn it off on platforms that replace all disks on purpose.
#confirm_replacements: true

# The unit of the times of points: ms, us or ns. Only read when the cluster is bootstrapped.
#timestamp_precision: "ms"

# ---- Connections and messages.

# Maximum number of connections to each port. Further ones are refused with a message.
#max_concurrent_client_num: 1024

# Maximum time to wait for the response of another node.
#connection_time_out_ms: 20000

# Maximum size of a message.
#frame_max_mb: 64

# Maximum size of the large requests of clients that are in progress. Further ones wait. One request at a time
# may exceed this limit. The default is lower with less than 8 GB of memory.
#request_memory_limit_mb: 128

# Maximum number of elements in all lists, maps and structs of one message.
#element_max_count: 1000000

# Maximum time without progress while a message is received.
#frame_timeout_ms: 20000

# Maximum time without progress while a response is sent.
#send_timeout_ms: 20000

# ---- Sessions, queries and writes of clients.

# A write that makes no progress for this time fails with an unknown outcome. 0: connection_time_out_ms.
#write_deadline_ms: 0

# Create unknown series on insert, with a type that fits the value.
#enable_auto_create_schema: true

# Maximum number of databases. Restores, pipes and continuous queries may create more.
#database_max_count: 2000

# strong: linearizable; mid: at most mid_lag_max_entries behind; weak: the data of this node.
#read_consistency: "strong"

# Maximum number of log entries that a mid read may be behind. Beyond, it is a strong read.
#mid_lag_max_entries: 1000

# Maximum number of points in one response of a reader.
#fetch_size: 10000

# Maximum number of open readers on this node.
#read_open_max_count: 1000

# Close readers and queries after this time without a fetch.
#reader_idle_ms: 300000

# Maximum time for a statement. For a query, the time starts again with each fetch of rows.
#query_timeout_ms: 60000

# A query that needs more memory fails. The default is lower with less than 4 GB of memory.
#query_memory_limit_mb: 256

# Maximum number of heavy statements that run at the same time, besides as many long ones. Further ones wait.
#query_running_max_count: 3

# Maximum number of open queries on this node.
#query_open_max_count: 1000

# Close a session after this time without a request.
#session_idle_ms: 3600000

# Time zone of a client that names none, on every port, such as Europe/Berlin. Empty: the zone of this
# machine.
#time_zone: ""

# The main account, which may do everything.
#username: "root"

# First password of the main account. Change it before other machines can connect. Only read when the cluster
# is bootstrapped; later, ALTER USER changes it on all nodes.
#password: "root"

# A file with the password, to keep it apart from the settings.
#password_file: ""

# ---- The HTTP gateway, a separate process next to the node.

# Port of the gateway that the node starts for collectors, Grafana, Prometheus and browsers. 0: none.
#http_port: 18080

# The address on which the gateway listens; 0.0.0.0 or :: for every interface.
#http_bind_address: "127.0.0.1"

# A further port of the gateway, with only /livez and /readyz. It needs no TLS and no certificate, and gives
# no reasons. 0: none.
#http_probe_port: 0

# Client ports of the other nodes: HOST:PORT, separated by commas. The gateway asks them if this node does not
# respond, and shows their state. Empty: the known members with this node's local_client_port.
#http_nodes: ""

# A PEM certificate chain for HTTP, instead of tls_cert. Requires HTTPS.
#http_tls_cert: ""

# The file with the private key of http_tls_cert.
#http_tls_key: ""

# Overrides time_zone for REST and for standard SQL over HTTP. Empty: time_zone applies.
#http_time_zone: ""

# Maximum size of a request, also after decompression.
#http_body_max_mb: 32

# ---- Standard SQL on the PostgreSQL port. The first connection starts a separate process for it.

# Port for standard SQL and PostgreSQL's clients, such as Grafana. 0: none. If another program uses it, the
# node starts without it.
#pg_port: 15432

# The address on which pg_port listens; 0.0.0.0 or :: for every interface.
#pg_bind_address: "127.0.0.1"

# Maximum number of connections to pg_port. Further ones are refused with a message.
#pg_connection_max_count: 100

# Maximum number of queries on pg_port that run at the same time. Further ones wait. The default is lower with
# less than 8 GB of memory.
#pg_query_max_count: 6

# Maximum memory of the process behind pg_port. Beyond that, its running queries fail. The default is lower
# with less than 8 GB of memory.
#pg_memory_limit_mb: 2048

# A query on pg_port may exceed query_memory_limit_mb, by the memory that other queries leave free. The
# default is false if you set query_memory_limit_mb.
#pg_share_memory: true

# All users may use pg_port even if the kernel has no Landlock. Otherwise only the main account may.
#pg_allow_unconfined: false

# ---- Encryption, and access to the ports between nodes.

# The nodes of a cluster prove to each other that they know this secret. Use the same one on all machines;
# 'iotdb-cluster secret' prints a new one. The environment variable IOTDB_CLUSTER_SECRET overrides it. Without
# a secret a node only listens on loopback, and shares a private one with the other nodes and the commands of
# its Linux user.
#cluster_secret: ""

# A file with the cluster_secret, to keep it apart from the settings.
#cluster_secret_file: ""

# SHOW, COUNT and tag keys leave out the paths on which the user lacks READ_SCHEMA, which the privileges to
# read and write include. With false, every user sees all names and tags.
#require_read_schema: true

# Whether the meta port and the data port accept requests from callers without the secret. They can then read,
# write and change nodes without a password. true, false, or auto: true on loopback until root has a password
# of its own, else false.
#open_cluster_ports: "auto"

# TLS on the client, HTTP and PostgreSQL ports: off, allow or require.
#client_tls: "off"

# TLS on the meta and data ports: off, allow or require.
#peer_tls: "off"

# The trusted certificate authorities. The three TLS files are in PEM form, and a relative path starts at the
# configuration directory. Changed files are loaded without a restart.
#tls_ca: "tls/ca.pem"

# The node's certificate chain, for local_ip.
#tls_cert: "tls/node.pem"

# The private key of tls_cert.
#tls_key: "tls/node.key"

# Clients need a certificate from tls_ca, besides their password. Needs client_tls: require.
#tls_client_certificates: false

# ---- Timeouts and limits of the Raft groups. Use the same values on all nodes.

# Time between two heartbeats of a leader.
#heartbeat_interval_ms: 250

# Minimum time between two extra heartbeats that announce commits. Faster writes get none.
#commit_heartbeat_interval_ms: 50

# How long a leader collects entries for a follower that was not needed for the last majority. 0: not at all.
#spare_append_delay_ms: 50

# Minimum time without a leader before it can be replaced.
#election_timeout_min_ms: 750

# Maximum time without a leader before a node starts an election.
#election_timeout_max_ms: 1500

# A leader steps down if its waiting entries make no progress for this time.
#leader_stall_timeout_ms: 5000

# Maximum bytes of log entries in one request.
#append_max_bytes: 4194304

# Maximum number of log entries in one request.
#append_max_entries: 4096

# Maximum uncommitted bytes of a group. Beyond that, it refuses writes as busy.
#uncommitted_max_bytes: 67108864

# Maximum uncommitted entries of a group. Beyond that, it refuses writes as busy.
#uncommitted_max_entries: 100000

# Maximum number of append requests in flight to one follower.
#inflight_appends_max: 1

# Maximum time to hand leadership over.
#transfer_timeout_ms: 1500

# Maximum time for a heartbeat or a vote request, and without progress for log entries.
#raft_call_timeout_ms: 1500

# Maximum time without progress while a follower takes a snapshot. After that, it is sent again.
#snapshot_timeout_ms: 600000

# ---- Directories, files and memory.

# The data directory. A relative path starts at the parent of the configuration directory. Empty:
# run/node-<local_meta_port>.
#data_dir: ""

# Maximum memory for new points of all groups. Beyond that, they are written to files.
#memtable_limit_mb: 64

# Memory for what queries have read from the data files of all groups. The default is lower with less than 8
# GB of memory.
#read_cache_mb: 512

# Maximum memory for the names and tags of series, and for tables without time. Beyond that, new ones are
# refused. The default is lower with less than 64 GB of memory.
#series_memory_limit_mb: 16384

# New points are written to files after this time, and at a stop if they are few. 0: only when memory is full.
#flush_interval_s: 3600

# Size at which a log segment ends and a new one begins.
#segment_max_mb: 32

# Number of applied log entries that each group keeps for slow followers, and ten times as many for one that
# is off. 0: 20000 in memory, and any number on disk.
#log_keep_entries: 0

# Maximum size of the applied log entries that each group keeps for followers that are slow or off. With 0,
# the limit is the size of the group's data files, but at least 32 MB, and only 32 MB stay in memory. A disk
# with little free space keeps less.
#log_keep_mb: 0

# Additional log that a group keeps while a follower copies a snapshot.
#catch_up_keep_mb: 256

# Maximum rate at which this node copies files from other nodes.
#slot_move_mb_per_second: 64

# When data moves to this node: maximum time without progress before another source is asked.
#slot_move_call_timeout_ms: 5000

# A move of data without any progress for this time is aborted and started again.
#slot_move_timeout_s: 600

# With less free disk space, writes are refused.
#disk_reserve_mb: 512

# Time between two checks for expired points.
#ttl_check_interval_ms: 60000

# How long expired points stay for continuous queries that have yet to read them; 0 for not at all.
#ttl_max_wait_s: 604800

# ---- The log of the node.

# The lowest level that is logged: debug, info, warning or error. Audit lines are always written.
#log_level: "info"

# text, json, or auto: text on a terminal, else JSON.
#log_format: "auto"

# A file to log to (relative: in the data directory). Empty: standard error, or log/node.log with -d.
#log_file: ""

# Size at which a log file is renamed and a new one begins.
#log_file_max_mb: 64

# How many renamed log files are kept.
#log_file_keep_count: 5
