apiVersion: v2
name: shop
description: An application that ships its storage as a subchart
version: 1.0.0
dependencies:
  - { name: distribute, version: ">=0.0.0-0", alias: storage, condition: storage.enabled }
