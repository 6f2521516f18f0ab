---
# Directory on the control node with the deb or rpm packages to install.
witnessd_packages: "{{ playbook_dir }}/packages"

# Inventory groups of the witness nodes (three or five) and of the database hosts.
witnessd_nodes: witness
witnessd_databases: databases

# Directory of the witness's CA on the control node. Anyone with its key can issue admin certificates.
witnessd_authority: "{{ playbook_dir }}/witness-ca"

# Per database host: the name of its pair, and whether it starts as the mirror.
witnessd_pair: ""
witnessd_mirror: false

# Per database host: whether it is a replica instead, whether that may replace the mirror, and its apply delay.
witnessd_replica: false
witnessd_spare: false
witnessd_delay: 0s

# Extra options for witness-agent setup, such as --data-dir or --set-aside.
witnessd_setup_options: []

# How long to wait for a new pair to be armed, or a replica to catch up. Allow time for a full copy of the database.
witnessd_wait: 1h

# The variables below are left as they are on the machine or the witness while they are null.

# Per machine: location labels such as {site: north}, and http.listen of the node and of the agent.
witnessd_place: null
witnessd_node_http_listen: null
witnessd_agent_http_listen: null

# Per database host: the list of its pair's virtual IP addresses, and their interface.
witnessd_vip: null
witnessd_vip_interface: null

# Per pair, on its group or one of its hosts: the sections of the same names for witnessctl apply.
witnessd_policy: null
witnessd_labels: null
witnessd_settings: null
witnessd_ignore_settings: null
witnessd_pg_hba: null
