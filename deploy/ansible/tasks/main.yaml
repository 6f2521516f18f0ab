---
# With "serial", this precedes the first batch and each batch that has a node.
- name: Inspect all machines before changing any
  ansible.builtin.include_tasks: inspect.yaml
  when:
    - ansible_play_hosts_all | intersect(groups[witnessd_nodes]) | length > 0
    - ansible_play_batch | intersect(groups[witnessd_nodes] + ansible_play_hosts[:1]) | length > 0

- name: Install the packages
  ansible.builtin.include_tasks: packages.yaml

- name: Start the witness
  ansible.builtin.include_tasks: node.yaml
  when: inventory_hostname in groups[witnessd_nodes]

# Mirrors and replicas are set up second, because each one tests its login on the primary.
- name: Prepare the database hosts
  ansible.builtin.include_tasks: database.yaml
  loop: [false, true]
  loop_control:
    loop_var: witnessd_second
  when: inventory_hostname in groups[witnessd_databases] and (witnessd_mirror or witnessd_replica) == witnessd_second

- name: Form the pairs
  ansible.builtin.include_tasks: pair.yaml
  when: inventory_hostname in groups[witnessd_databases] and (witnessd_mirror or witnessd_replica)
