# Alert rules for Moldau. In prometheus.yml:
#
#   rule_files: [alerts.yml]
#   scrape_configs:
#     - job_name: moldau
#       static_configs: [{targets: ["localhost:9080"]}]
#
# Each summary says what is wrong, each description why it matters and what to do.
# Thresholds are starting points: change them to what your users notice.
groups:
  - name: moldau-availability
    rules:
      - alert: MoldauNodeDown
        expr: up{job="moldau"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer: start the node, or look at its log for why it stopped"
          description: "Its partitions have moved to other brokers, or nobody can use them. If the process runs, check moldau.http.listener and the network between it and Prometheus."
      - alert: MoldauNoActiveController
        expr: sum by (cluster) (kafka_controller_kafkacontroller_activecontrollercount * on (instance) group_left (cluster) moldau_node_info) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no active controller: bring back enough controllers for a majority"
          description: "Topics cannot be created, and partitions get no new leaders. Start the controllers that are down, and check that the voters reach each other on the controller listener."
      - alert: MoldauMoreThanOneActiveController
        expr: sum by (cluster) (kafka_controller_kafkacontroller_activecontrollercount * on (instance) group_left (cluster) moldau_node_info) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has {{ $value }} active controllers: find the node that is cut off, and restart it"
          description: "For a moment this is normal. If it stays, a controller does not hear of the newer one: look at the network between the controllers."
      - alert: MoldauOfflinePartitions
        expr: kafka_controller_kafkacontroller_offlinepartitionscount > 0 and kafka_controller_kafkacontroller_activecontrollercount == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader: start the brokers, or repair the log directories, that hold their replicas"
          description: "Nobody can write or read these partitions. Describe the topics to see which replicas they have. Only if those are lost for good, elect an unclean leader, which loses records."
      - alert: MoldauUnderReplicatedPartitions
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} lack in-sync replicas: find the follower that is down or slow"
          description: "One more failure can make them unavailable. Look for a broker that is down or fenced, a full or failed disk, or a network that is too slow for the replication."
      - alert: MoldauUnderMinISR
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} refuse writes: bring their followers back"
          description: "They have fewer replicas in sync than min.insync.replicas, so producers with acks=all get NOT_ENOUGH_REPLICAS. Start the brokers that are down."
      - alert: MoldauFencedBrokers
        expr: kafka_controller_kafkacontroller_fencedbrokercount > 0 and kafka_controller_kafkacontroller_activecontrollercount == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers are registered but fenced: start them, or unregister those that will not come back"
          description: "The active controller has had no heartbeat of them within broker.session.timeout.ms. If they run, look at the network between them and the controllers."
      - alert: MoldauUncleanLeaderElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A replica that was not in sync became leader: records may be lost; find out which from the controller's log"
          description: "Producers may have to send again what they sent before the election. To choose availability less often, set unclean.leader.election.enable=false."
      - alert: MoldauSlowRecovery
        expr: kafka_server_kafkaserver_brokerstate == 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been recovering its logs for 15 minutes: wait, and see how far it is at /readyz"
          description: "It was not shut down cleanly. More threads help on fast disks: num.recovery.threads.per.data.dir. Give the next stop more time, so that it is a clean one."
      - alert: MoldauMetadataLag
        expr: moldau_metadata_lag > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} records behind the cluster's metadata: look for a slow disk or a busy processor"
          description: "It acts on old topics, leaders and configurations meanwhile."
      - alert: MoldauGroupCoordinatorFailed
        expr: kafka_server_group_coordinator_metrics_num_partitions{state="failed"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of __consumer_offsets could not be loaded on {{ $labels.instance }}: see its log, repair or restore them"
          description: "The groups in them cannot be joined or commit. The log names the partition and the record."
  - name: moldau-storage
    rules:
      - alert: MoldauLogDirectoryOffline
        expr: kafka_log_logmanager_logdirectoryoffline > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.logdirectory }} of {{ $labels.instance }} is offline: replace the disk, and restart the node"
          description: "A read, write or sync has failed, and its partitions are out of service on this node. The other directories go on. The log has the error."
      - alert: MoldauLogDirectoryRefusesWrites
        expr: moldau_log_directory_refuses_writes > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.logdirectory }} of {{ $labels.instance }} takes no writes: delete topics or records, lower retention, or enlarge the disk"
          description: "Its disk is full, or the process may not open more files: /readyz says which. Producers try again, reads and deletions go on, and writes too as soon as they can."
      - alert: MoldauDiskWillBeFull
        expr: predict_linear(moldau_log_directory_usable_bytes[6h], 24 * 3600) < 0 and moldau_log_directory_usable_bytes / moldau_log_directory_total_bytes < 0.5
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.logdirectory }} of {{ $labels.instance }} will be full within a day: lower retention, or enlarge the disk"
          description: "At the growth of the last six hours. Lower retention.ms or retention.bytes of the largest topics, delete topics or records, or add log directories."
      - alert: MoldauDiskAlmostFull
        expr: moldau_log_directory_usable_bytes / moldau_log_directory_total_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.logdirectory }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} left: delete topics or records, lower retention, or enlarge the disk"
          description: "When it is full, appends are refused with KAFKA_STORAGE_ERROR until there is room again; reads and deletions go on."
      - alert: MoldauUncleanablePartitions
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} cannot be compacted: check its log, and free space or repair them"
          description: "They grow until the disk has room for a segment, or their damage is repaired."
      - alert: MoldauSlowFlushes
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(kafka_log_logflushstats_logflushrateandtimems_bucket[5m]))) > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs on {{ $labels.instance }} take {{ $value | humanize }} ms: check the disk, and who else uses it"
          description: "Producers whose topics set flush.messages wait for them, and so do segments that are rolled."
      - alert: MoldauUncleanStart
        expr: moldau_log_directory_unclean_start > 0 and on (instance) (time() - process_start_time_seconds < 900)
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} had not been shut down cleanly: find out who killed it, and give its stop more time"
          description: "Its logs were recovered, and nothing that was acknowledged by all replicas is lost. TimeoutStopSec of systemd and terminationGracePeriodSeconds of Kubernetes are often too short."
  - name: moldau-clients
    rules:
      - alert: MoldauGroupLagGrows
        expr: max by (instance, group, topic) (moldau_group_lag_seconds) > 300 and sum by (instance, group, topic) (deriv(moldau_group_lag[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}, and falls further behind: add consumers, or make them faster"
          description: "More members help up to the number of partitions. If the group has no members, its consumers are down. Records that retention deletes before they are read are lost to the group."
      - alert: MoldauProduceErrors
        expr: rate(kafka_server_brokertopicmetrics_failedproducerequests_total{topic=""}[5m]) / rate(kafka_server_brokertopicmetrics_totalproducerequests_total{topic=""}[5m]) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of what is produced to {{ $labels.instance }} fails: see the errors by code"
          description: "kafka_network_requestmetrics_errors_total of Produce has the codes: KAFKA_STORAGE_ERROR is a disk, NOT_ENOUGH_REPLICAS a follower, MESSAGE_TOO_LARGE max.message.bytes, NOT_LEADER_OR_FOLLOWER a client with old metadata."
      - alert: MoldauFetchErrors
        expr: rate(kafka_server_brokertopicmetrics_failedfetchrequests_total{topic=""}[5m]) / rate(kafka_server_brokertopicmetrics_totalfetchrequests_total{topic=""}[5m]) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of what is fetched from {{ $labels.instance }} fails: see the errors by code"
          description: "kafka_network_requestmetrics_errors_total of FetchConsumer has the codes: OFFSET_OUT_OF_RANGE is a consumer that is slower than retention, UNKNOWN_TOPIC_OR_PARTITION one that asks for a deleted topic."
      - alert: MoldauServerErrors
        expr: sum by (instance, request, error) (rate(kafka_network_requestmetrics_errors_total{error=~"UNKNOWN_SERVER_ERROR|KAFKA_STORAGE_ERROR|CORRUPT_MESSAGE"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers {{ $labels.request }} with {{ $labels.error }}: its log has the cause"
          description: "UNKNOWN_SERVER_ERROR is a bug: please report it with the lines of the log. KAFKA_STORAGE_ERROR is a full or failed disk. CORRUPT_MESSAGE is a broken client, or a broken disk."
      - alert: MoldauSlowProduce
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(kafka_network_requestmetrics_totaltimems_bucket{request="Produce"}[5m]))) > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in a hundred produce requests to {{ $labels.instance }} takes over {{ $value | humanize }} ms: see which phase takes the time"
          description: "A long kafka_network_requestmetrics_remotetimems is a slow follower or disk, a long localtimems a busy processor or disk, a long responsesendtimems a slow network or client."
      - alert: MoldauConnectionsRefused
        expr: rate(moldau_connections_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections on {{ $labels.listener }}: raise max.connections.per.ip, or find the client that leaks them"
          description: "One address has the configured maximum of connections, or exceeds its connection_creation_rate; the log names it."
      - alert: MoldauCertificateExpires
        expr: moldau_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate {{ $labels.subject }} of {{ $labels.instance }} has less than two weeks left: put a renewed one in the {{ $labels.store }} of {{ $labels.listener }}"
          description: "When it has expired new connections fail, those between nodes too. The node reads the new file without a restart."
  - name: moldau-process
    rules:
      - alert: MoldauFileDescriptors
        expr: process_open_fds / process_max_fds > 0.8 and on (instance) moldau_node_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors in use: raise the limit, or find who leaves connections open"
          description: "At the limit it accepts no connections. Raise LimitNOFILE of the systemd unit or ulimit -n to 100,000 or more, and look for clients that leave connections open."
      - alert: MoldauMetricsDropped
        expr: moldau_metrics_dropped > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} {{ $labels.what }} of {{ $labels.instance }} have no series of their own: raise moldau.metrics.max.topics, .partitions or .groups if you need them"
          description: "The totals count them. Each partition costs seven series, each partition of a group three."
