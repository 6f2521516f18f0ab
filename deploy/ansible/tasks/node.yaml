---
- name: Copy the configuration and certificates to the node
  ansible.builtin.copy:
    src: "{{ witnessd_authority }}/etc/{{ inventory_hostname }}/witnessd/"
    dest: /etc/witnessd/
    owner: witnessd
    group: witnessd
    mode: preserve

- name: Start the node
  ansible.builtin.systemd:
    name: witnessd
    enabled: true
    state: started
