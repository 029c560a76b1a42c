"""The parts of the scenario `serve-life`. life.py has its rules, and `story` the order of events."""
