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

- name: Manage the database hosts
  when: inventory_hostname in groups[witnessd_databases]
  block:
    - name: Find each host's role
      ansible.builtin.include_tasks: role.yaml

    - name: Prepare the primaries
      ansible.builtin.include_tasks: database.yaml
      when: witnessd_role == 'primary'

    # They come second, because each one tests its login on the primary.
    - name: Prepare the mirrors and replicas
      ansible.builtin.include_tasks: database.yaml
      when: witnessd_role != 'primary'

    - name: Apply the pairs
      ansible.builtin.include_tasks: pair.yaml
