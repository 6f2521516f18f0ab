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
